package importer

// This file decides which chats are sent as calls.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// unorderedFormats do not have their messages in the order of a conversation.
var unorderedFormats = []string{"arena-hard", "mt-bench", "vicuna-eval", "toolbench"}

// route forwards a graph that was read, as events or as records.
func (r *importRun) route(g sourcedGraph) error {
	chat := g.chat
	noteOnce := func(text string) {
		if r.recorder.reported.Add(text) {
			r.note(Note(g.problem("%s", text)))
		}
	}
	switch {
	case g.events != nil:
		g.chat = nil
		return r.recorder.add(g.Graph, g.source)
	case chat == nil:
	case !r.options.AsCalls:
		if g.conversation.ID != "" {
			noteOnce("has a conversation id; if your application also records calls under such ids, import with --as-calls")
		}
	case slices.Contains(unorderedFormats, chat.Session.Metadata[records.FormatKey]):
		noteOnce("a benchmark of this format is stored as chats, not as calls")
	case len(g.conversation.Users) > 1:
		r.note(Note(g.problem("has several users, so it is stored as a chat, not as calls")))
	default:
		if chat.ID == "" {
			noteOnce("a conversation without an id gets a new session if it changes; name the id with --column NAME=conversation")
		}
		return r.addAsCalls(g, chat)
	}
	return r.graph(g.Graph, g.source)
}

func (r *importRun) addAsCalls(g sourcedGraph, chat *records.Chat) error {
	agents := map[string]string{} // the names, by the id of an agent and of what it handled
	for _, n := range g.Shared {
		agents[n.Id] = n.GetAgent().GetName()
	}
	for _, e := range g.Edges {
		if e.Type == pb.EdgeType_EDGE_TYPE_HANDLED_BY {
			agents[e.FromNodeId] = agents[e.ToNodeId]
		}
	}
	events, unanswered := conversation.AsCalls(chat, g.Where, agents)
	if unanswered > 0 {
		r.problem(g.problem("messages after the last answer belong to no call: %d not stored", unanswered))
	}
	if events == nil {
		return nil
	}
	g.events = events
	return r.recorder.add(g.Graph, g.source)
}

func (g Graph) hasAnswers() bool { return len(g.events) > 0 && g.events[0].Answer != nil }

// divergesFrom reports whether a chain and a graph each have an answer that the other lacks.
func (c *chain) divergesFrom(g Graph, pairs pairing) bool {
	if pairs == nil { // the ids of the nodes decide, and those agree
		return false
	}
	shared := countAnswers(slices.Collect(maps.Values(pairs)))
	return shared < countAnswers(g.facts()) && shared < countAnswers(c.nodes())
}

// countNew returns the number of answers of a graph that the chain lacks.
func (c *chain) countNew(g Graph, pairs pairing) int {
	if pairs == nil {
		return max(0, countAnswers(g.facts())-countAnswers(c.nodes()))
	}
	return countAnswers(slices.DeleteFunc(g.facts(), func(n *records.NodeFacts) bool { return pairs[n.ID] != nil }))
}

func countAnswers(nodes []*records.NodeFacts) (count int) {
	for _, n := range nodes {
		if n.Kind == pb.NodeType_NODE_TYPE_RESPONSE {
			count++
		}
	}
	return count
}

// splitAnswers returns the answers to send, and those that were erased or whose id is stored as a chat.
func (r *recorder) splitAnswers(queue []Graph) (fresh, known []records.Event, err error) {
	server := r.run.merger.stored
	var batch []sourcedGraph
	for _, g := range queue {
		switch {
		case !g.hasAnswers():
		case server == nil:
			fresh = append(fresh, g.events...)
		default:
			batch = append(batch, sourcedGraph{g, r.source})
		}
	}
	if batch == nil {
		return fresh, nil, nil
	}
	found, err := findChains(server, batch)
	if err != nil {
		return nil, nil, err
	}
	for i, g := range batch {
		withID := found.results[i].GetSessionIds()
		chain, pairs := found.choose(&g.Graph, withID)
		isIDStored := len(withID) > 0 && !records.IsCounter(g.conversation.ID)
		hasOtherAnswers := isIDStored
		if chain != nil {
			hasOtherAnswers = chain.divergesFrom(g.Graph, pairs)
		}
		if hasOtherAnswers {
			r.run.problem(g.problem("its id is stored as a chat with other answers; import it without --as-calls to keep both"))
			known = append(known, g.events...)
			continue
		}
		if chain != nil {
			r.run.merger.reportSkipped(g, "a chat", chain.countNew(g.Graph, pairs), "delete its session first, or import it without --as-calls")
			known = append(known, g.events...)
			continue
		}
		r.run.merger.noteOtherChat(g, found.candidates(&g.Graph, withID))
		r.run.merger.referToCalls(g, found.callSessions(found.results[i]))
		removed := r.run.merger.removalOf(found.results[i])
		erased := 0
		for _, e := range g.events {
			if removed.covers(stored.TimeOrZero(e.Time)) {
				erased++
			} else {
				fresh = append(fresh, e)
			}
		}
		if erased > 0 {
			answersAre := plural.Choose(erased, "answer is", "answers are")
			p := g.problem("%s, and %d %s not dated after that", removed, erased, answersAre)
			p.Kind = KindErased
			r.run.problem(p)
		}
	}
	return fresh, known, nil
}

// reportSkipped reports a conversation that is stored in the other form.
func (m *merger) reportSkipped(g sourcedGraph, form string, newAnswers int, remedy string) {
	if newAnswers > 0 {
		m.problem(g.problem("is already stored as %s, without %d of its answers; %s", form, newAnswers, remedy))
	} else {
		m.note(Note(g.problem("is already stored as %s, and skipped; %s", form, remedy)))
	}
}

// referToCalls makes the events of a chat name the calls that the sessions have of them.
func (m *merger) referToCalls(g sourcedGraph, sessions []*records.StoredSession) {
	answers := pairAnswers(g.chat, g.events, sessions)
	key := g.events[0].Answer.Call.SessionKey
	// The suffix of a counter depends on how the file was read.
	i := slices.IndexFunc(answers, (*answer).identifiesSession)
	if i >= 0 && records.IsCounter(g.chat.ID) && !mask.In(answers[i].call.sessionKey) {
		key = answers[i].call.sessionKey
	}
	var outdated string
	for _, a := range answers {
		a.Answer.Call.SessionKey = key
		c := a.call
		if c == nil || c.Evicted {
			continue
		}
		a.Answer.ResponseId = c.ID
		hasOtherTime := a.Time != nil && a.distance(c) != 0
		if !c.isLive && hasOtherTime {
			outdated = c.Session
		}
	}
	if outdated != "" {
		m.noteChat(g.source, unstoredNote, outdated)
	}
	if a, other := otherVersion(answers); a != nil && other.id != a.Answer.Call.CallId { // the server reports a repeated id
		m.noteChat(g.source, twoVersionsNote, other.Session)
	}
}

// skipIfCalls reports whether a chat is left out because the sessions have its answers as calls. One that continues a stored
// chat is never left out, and neither is one of which only a part was recorded live.
func (m *merger) skipIfCalls(g sourcedGraph, sessions []*records.StoredSession, continuesChat bool) bool {
	if g.chat == nil || sessions == nil {
		return false
	}
	events, unanswered := conversation.AsCalls(g.chat, g.Where, nil)
	answers := pairAnswers(g.chat, events, sessions)
	_, other := otherVersion(answers)
	paired := slices.DeleteFunc(answers, func(a *answer) bool { return a.call == nil })
	newAnswers := len(events) - len(paired)
	isComplete := newAnswers == 0 && unanswered == 0
	for _, a := range paired {
		other = a.call
		wasImported := !other.isLive || stored.HasKey(other.Call, recorded.CallKey(a.Answer.Id, 0))
		wasRecorded := isComplete && a.bothDated(other)
		if !continuesChat && (wasImported || wasRecorded) {
			m.reportSkipped(g, "calls in session "+other.Session, newAnswers, "import it with --as-calls to add what is new")
			return true
		}
	}
	if other != nil {
		m.noteChat(g.source, twoVersionsNote, other.Session)
	}
	return false
}
