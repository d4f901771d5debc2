package otlp

// This file finds the user and the session key of a span.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A target is what an attribute identifies.
type target int

const (
	userTarget target = iota
	sessionTarget
	agentTarget
	// keyOwnerTarget is the owner of an API key, who is no user.
	keyOwnerTarget
	// correctionTarget is a model or a cost, which are searched for separately.
	correctionTarget
	targetCount
)

// Ranks are stored while a link waits: never renumber.
const (
	tenantRank ingest.Rank = iota - 1
	statedRank
	inferredRank
	// providerRank is the id that a request passes to the provider, which is often a hash.
	providerRank
)

// An alias is a row of names. A name is a whole key; or "*" and the last words of a key, in lower case and without
// separators; or "." and the last segment of a key. A member of metadata has the key ATTRIBUTE.MEMBER.
type alias struct {
	target target
	rank   ingest.Rank
	// needsWholeSpan is true if the row does not apply to a partial span.
	needsWholeSpan bool
	names          []string
}

// aliasTable is in descending precedence for each target.
var aliasTable = []alias{
	{target: sessionTarget, rank: statedRank, names: sessionKeys},
	{target: sessionTarget, rank: statedRank, needsWholeSpan: true, names: []string{
		"metadata.thread_id", "langsmith.metadata.thread_id", "langfuse.observation.metadata.thread_id", "langfuse.trace.metadata.thread_id",
	}},
	{target: sessionTarget, rank: inferredRank, needsWholeSpan: true, names: []string{
		"*conversationid", "*sessionid", "*threadid", "*chatid", ".session",
	}},
	{target: userTarget, rank: statedRank, names: userKeys},
	{target: userTarget, rank: inferredRank, names: []string{"*enduserid", "*enduser", "*userid", ".user"}},
	{target: userTarget, rank: providerRank, names: []string{"*safetyidentifier"}},
	{target: agentTarget, rank: inferredRank, needsWholeSpan: true, names: []string{"*lcagentname"}},
}

// The keys that conventions define.
var (
	sessionKeys = []string{
		"gen_ai.conversation.id", "session.id", "langfuse.session.id", "traceloop.association.properties.session_id",
		"traceloop.association.properties.conversation_id", "traceloop.association.properties.thread_id", "ai.telemetry.metadata.sessionId",
		"ai.telemetry.metadata.session_id", "ai.telemetry.metadata.conversationId", "gcp.vertex.agent.session_id",
	}
	userKeys = []string{
		"user.id", "enduser.id", "langfuse.user.id", "traceloop.association.properties.user_id", "ai.telemetry.metadata.userId",
		"ai.telemetry.metadata.user_id",
	}
)

var (
	// foreignWords mark a key as that of another system's user or session, or as a part of the content.
	foreignWords = strings.Fields(`db database sql jdbc postgres postgresql pg mysql oracle redis mongo mongodb cassandra
		messaging process os cpu code system host ssh tls url mcp browser sandbox
		tool document documents arguments args output result prompt messages template tokens usage
		parent previous target recipient`)
	// foreignKeys are the thread of the operating system, and a LangSmith project.
	foreignKeys = []string{"thread.id", "langsmith.trace.session_id"}
	// metadataNames end the keys of the objects whose members are matched too.
	metadataNames = []string{"metadata", "meta", "properties", "attributes", "baggage", "context", "config", "configurable", "parameters"}
)

const (
	maxMetadataDepth = 3
	// requestPath stands for the raw request in the key of one of its members.
	requestPath = "request"
)

// aliases are the rows that apply to a request. The zero value has all of aliasTable.
type aliases struct {
	// own are the tenant's rows, and ignored the names that it excludes.
	own     []alias
	ignored []string
	// models and costs are the tenant's names for those attributes, and notCalls its names of spans that are no call.
	models, costs, notCalls []string
}

func newAliases(own *logpb.TenantAliases) aliases {
	endings := func(names []string) (all []string) {
		for _, name := range names {
			all = append(all, "*"+strings.Join(wordsOf(name), ""))
		}
		return all
	}
	a := aliases{
		ignored: endings(own.GetIgnore()),
		models:  endings(own.GetModel().GetNames()), costs: endings(own.GetCost().GetNames()), notCalls: own.GetNotACall().GetNames(),
	}
	if own != nil {
		a.own = []alias{
			{target: userTarget, rank: tenantRank, names: endings(own.User)},
			{target: sessionTarget, rank: tenantRank, names: endings(own.Session)},
		}
	}
	return a
}

// aliasEndings are the last letters of the names in aliasTable. They rule out nearly all keys cheaply.
var aliasEndings = func() (all []string) {
	for _, row := range aliasTable {
		for _, name := range row.names {
			joined := strings.Join(wordsOf(name), "")
			all = append(all, joined[max(0, len(joined)-len("userid")):])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}()

// matches reports whether a key, which has some words, has the name of an alias.
func matches(name, key string, words []string) bool {
	switch ending := name[1:]; name[0] {
	case '.':
		return strings.EqualFold(key[strings.LastIndexByte(key, '.')+1:], ending)
	case '*':
		for _, word := range slices.Backward(words) {
			rest, ok := strings.CutSuffix(ending, word)
			if !ok || rest == "" {
				return ok
			}
			ending = rest
		}
		return false
	}
	return name == key
}

// A candidate is a value that an alias matched. row and column are the position of the name in its table.
type candidate struct {
	key, value  string
	rank        ingest.Rank
	row, column int
}

func (c candidate) outranks(other candidate) bool {
	return other.value == "" || cmp.Or(cmp.Compare(c.rank, other.rank), c.row-other.row, c.column-other.column,
		len(c.key)-len(other.key), strings.Compare(c.key, other.key), strings.Compare(c.value, other.value)) < 0
}

// An aliasSearch keeps the best candidate for each target.
type aliasSearch struct {
	aliases
	// builtIn is the rows of aliasTable that apply to the attributes being searched.
	builtIn []alias
	// onlyStated: no built-in ending applies.
	onlyStated bool
	// isPartial is true for one event of a Langfuse trace. The trace keeps its first key, so metadata must not preempt the
	// key that a later event states.
	isPartial bool
	// keyOwner is a user whom the sender states although that user only owns its API key.
	keyOwner string
	best     [targetCount]candidate
}

// identify returns the session key, the user and the framework's agent that a span names. It also sets s.keyOwner.
func (s *span) identify() ingest.Scope {
	search := aliasSearch{aliases: s.aliases, onlyStated: s.isLeaf(), isPartial: s.partial, keyOwner: s.liteLLMKeyOwner()}
	if search.own != nil { // a resource describes a process, so only the tenant can say that it has one user
		search.addAll("", s.resource, 0)
	}
	search.builtIn = aliasTable
	search.addAll("", s.attributes, 0)
	search.addAll("", s.droppedHeaders, 0)
	search.addAll(requestPath+".", s.request, 1)
	s.keyOwner = truncate.Bytes(search.best[keyOwnerTarget].value, graph.MaxNameBytes)
	session := search.best[sessionTarget]
	user := search.best[userTarget]
	sc := ingest.Scope{
		Session: session.value, SessionRank: session.rank, User: truncate.Bytes(user.value, graph.MaxNameBytes), UserRank: user.rank,
		Agent: search.best[agentTarget].value,
	}
	if s.partial {
		return sc
	}
	if session.rank == statedRank && session.row > 0 { // a run's group outranks a thread in its metadata
		return s.logfireScope().Or(sc)
	}
	return sc.Or(s.logfireScope())
}

// The keys under which a call's metadata stores the user of its resource, and the owner of its API key. An erasure lists
// them as near misses.
const (
	resourceUserMetadata = "resource.user.id"
	keyOwnerMetadata     = "api_key_owner"
)

// resourceUser returns the user that a span's resource names, who may be the person or only the owner of the process.
func (s *span) resourceUser() string {
	search := aliasSearch{aliases: s.aliases, builtIn: aliasTable}
	search.addAll("", s.resource, 0)
	return truncate.Bytes(search.best[userTarget].value, graph.MaxNameBytes)
}

func (a *aliasSearch) addAll(prefix string, members object, depth int) {
	for name, v := range members {
		if a.own != nil || endsWith(name, aliasEndings...) || name == "id" {
			a.add(prefix+name, v)
		}
		mayHoldAliases := endsWith(name, metadataNames...) || name == "user" || name == "session"
		if depth < maxMetadataDepth && mayHoldAliases && a.mayName(v) {
			a.addAll(prefix+name+".", asObject(structured(v)), depth+1)
		}
	}
}

// mayName reports whether an object may have a member with an alias, without decoding it.
func (a *aliasSearch) mayName(v any) bool {
	text, isText := v.(string)
	return !isText || a.own != nil || containsAny(text, "id", "user", "session", "agent")
}

func (a *aliasSearch) add(key string, v any) {
	if list := asList(v); len(list) == 1 && !slices.Contains(sessionKeys, key) && !slices.Contains(userKeys, key) {
		v = list[0] // an HTTP header
	}
	words := wordsOf(key)
	isKey := func(name string) bool { return matches(name, key, words) }
	if slices.ContainsFunc(a.ignored, isKey) {
		return
	}
	for _, table := range [][]alias{a.own, a.builtIn} {
		for i, row := range table {
			column := slices.IndexFunc(row.names, isKey)
			if column < 0 || row.needsWholeSpan && a.isPartial {
				continue
			}
			if row.rank > statedRank && (a.onlyStated || isForeign(key, words, v)) {
				continue
			}
			c := candidate{key: key, value: row.identifier(v), row: i, column: column}
			found, rank := row.classify(words)
			c.rank = rank
			if found == userTarget && rank == statedRank && c.value == a.keyOwner {
				found = keyOwnerTarget
			}
			if c.value != "" && c.outranks(a.best[found]) {
				a.best[found] = c
			}
			return
		}
	}
}

// isForeign reports whether a key with the ending of an alias names something else.
func isForeign(key string, words []string, v any) bool {
	_, isNumber := v.(int64)
	isIndex := func(word string) bool { return strings.Trim(word, "0123456789") == "" }
	if hasAny(words, foreignWords...) || slices.Contains(foreignKeys, key) || slices.ContainsFunc(words, isIndex) {
		return true
	}
	return isNumber && hasAny(words, "thread") && !hasAny(words, metadataNames...)
}

// classify returns the target and the rank of a key that the row matches.
func (row alias) classify(words []string) (target, ingest.Rank) {
	switch {
	case row.target != userTarget || row.rank != inferredRank || hasAny(words, "end", "enduser"):
	case hasAny(words, "key", "apikey", "owner"):
		return keyOwnerTarget, row.rank
	case hasAny(words, requestPath, "parameters"):
		return userTarget, providerRank
	}
	return row.target, row.rank
}

// identifier returns a value as an id, or "" if it is not one. Logfire masks every attribute with "session" in its name by
// default, and as a key the mask would join all conversations.
func (row alias) identifier(v any) string {
	id := message.JSONText(v)
	isOfConvention := row.rank == statedRank && !row.needsWholeSpan
	if !isOfConvention {
		id = unquote(id)
	}
	switch {
	case id == message.Redacted, id == liteLLMAdmin, strings.HasPrefix(id, "[Scrubbed due to "):
		return ""
	case row.rank == statedRank:
		return id
	case isAbsent(id), len(id) > graph.MaxNameBytes, row.rank > statedRank && (looksLikeJSON(id) || subject.IsPlaceholder(id)):
		return ""
	}
	return id
}
