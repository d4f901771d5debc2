package agents

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// ClaudeCode reads session logs of Claude Code: a line for each message, with uuid, parentUuid and sessionId. The lines
// of a file may belong to several sessions. One response of the model may span several lines, which share its id and each
// hold one block.
//
// A session whose id is a UUID is the same in every file, so a log that has grown extends the earlier import, and the
// files of its sub-agents join it. A node's id is derived from all its fields in the file: a call that had no result yet,
// or a line that differs in another file, gets a different id.
type ClaudeCode struct{}

// Claims reports whether the head begins an item of this format.
func (ClaudeCode) Claims(h input.Head) input.Claim {
	return input.ClaimIf(slices.ContainsFunc(h.Values, func(it *input.Item) bool {
		f := it.Fields
		switch f.FirstText("type") {
		case "user", "assistant":
			return f.FirstText("sessionId") != "" && f.FirstText("uuid") != "" && f.Present("message")
		case "summary":
			return f.FirstText("summary") != "" && f.FirstText("leafUuid") != ""
		case "queue-operation", "call-started", "api-request-route": // these may precede the first message
			return f.FirstText("sessionId") != ""
		case "file-history-snapshot":
			return f.Object("snapshot") != nil
		}
		_, chained := f["parentUuid"]
		return chained && f.FirstText("sessionId") != "" && f.FirstText("uuid") != ""
	}))
}

// A claudeLine is one message of a log.
type claudeLine struct {
	where         string
	raw           json.RawMessage
	uuid, parent  string
	session, role string
	message       string // its id
	sidechain     bool
	// The following fields are set only while the line is open.
	time    *timestamppb.Timestamp
	fields  jsonvalue.Fields
	body    jsonvalue.Fields
	content *conversation.Blocks
}

// open parses a line. close releases the parsed fields, which are many times as large as the text.
func (c *claudeLine) open() error {
	f, err := jsonvalue.ParseFields(c.raw)
	if err != nil {
		return err
	}
	c.fields = f
	c.time = records.TimeIn(f, "timestamp")
	c.body = f.Object("message")
	if c.body == nil {
		return fmt.Errorf("message: %w", jsonvalue.ErrNoObject)
	}
	if c.body.Present("parts") && !c.body.Present("content") { // Qwen Code has Gemini's messages in these lines
		c.body = c.body.Without("parts").With("content", c.body["parts"]).With("model", f["model"]).With("usage",
			f["usageMetadata"])
	}
	c.content = conversation.ReadBlocks(c.body["content"])
	return nil
}

func (c *claudeLine) close() { c.time, c.fields, c.body, c.content = nil, nil, nil, nil }

// A claudeLog holds the state of one file's import.
type claudeLog struct {
	*records.Builder
	lines []*claudeLine
	// parts are the lines of each response, by session and id of the message.
	parts map[[2]string][]*claudeLine
	// results counts the results of each call, by session and id.
	results   map[[2]string]int
	summaries map[string]string // by the line that they end with
	added     map[string]bool   // summaries that have their line
	seen      map[string]bool   // digests of the lines
	sessions  map[string]*claudeSession
}

// A claudeSession is a session of a log.
type claudeSession struct {
	*records.Session
	conversation.OpenCalls
	// prompts are the prompts that lines belong to; agents the agents of their chains.
	prompts map[string]*records.PromptRef
	agents  map[string]string
	main    *records.PromptRef // the latest of the main chain
	answer  *records.ResponseRef
	tasks   []claudeTask
}

// A claudeTask is a call that gave a task to a sub-agent.
type claudeTask struct {
	prompt, agent string
	by            *records.ResponseRef
}

// Read writes the records of the item to the builder.
func (ClaudeCode) Read(it *input.Item, out *records.Builder) error {
	log := &claudeLog{Builder: out, parts: make(map[[2]string][]*claudeLine), results: make(map[[2]string]int),
		summaries: make(map[string]string), added: make(map[string]bool), seen: make(map[string]bool), sessions: make(map[string]*claudeSession)}
	if err := log.load(it); err != nil {
		return err
	}
	for _, line := range log.lines {
		log.write(line)
	}
	for _, leaf := range slices.Sorted(maps.Keys(log.summaries)) {
		if !log.added[leaf] {
			out.Problem("", "a summary ends with line %q, which is not in this file", records.CutLong(leaf))
		}
	}
	return nil
}

// load reads the lines. Lines other than messages are counted by type and reported together: in a note, or as a problem
// if any of them may be a part of the conversation.
func (l *claudeLog) load(file *input.Item) error {
	others, kinds := make(map[string]int), []string(nil)
	unread := map[string]bool{}
	for it, err := range file.Values() {
		if err != nil {
			return err
		}
		kind := it.Fields.FirstText("type")
		switch {
		case it.Fields == nil:
			l.Problem(it.Where, "is no entry of a log: %v", jsonvalue.ErrNoObject)
		case kind == "user", kind == "assistant", kind == "tool_result" && it.Fields.Present("message"):
			l.line(it, kind)
		case kind == "summary" && it.Fields.FirstText("leafUuid") != "":
			l.summaries[it.Fields.FirstText("leafUuid")] = it.Fields.FirstText("summary")
		case kind == "":
			l.Problem(it.Where, "is no entry of a log: it has no type")
		default:
			others[kind]++
			unread[kind] = unread[kind] || !IsClaudeBookkeeping(it)
			if others[kind] == 1 {
				kinds = append(kinds, kind)
			}
		}
	}
	for _, kind := range kinds {
		lines := fmt.Sprintf("%s of type %q", plural.Count(others[kind], "line"), records.CutLong(kind))
		switch {
		case unread[kind]:
			l.Problem("", "%s may be a part of the conversation, but that type is unknown", lines)
		case kind == requestCopy:
			l.Note("", "%s %s what was sent to the model", lines, plural.Choose(others[kind], "repeats", "repeat"))
		default:
			l.Note("", "%s %s no message", lines, plural.Choose(others[kind], "holds", "hold"))
		}
	}
	return nil
}

func (l *claudeLog) line(it *input.Item, kind string) {
	f := it.Fields
	line := &claudeLine{where: it.Where, raw: it.Raw, role: kind, uuid: f.FirstText("uuid"), parent: f.FirstText("parentUuid"),
		session: f.FirstText("sessionId"), sidechain: string(f["isSidechain"]) == "true"}
	if err := line.open(); err != nil {
		l.Problem(it.Where, "%v", err)
		return
	}
	defer line.close()
	line.message = line.body.FirstText("id")
	digest := records.Sum(it.Raw)
	if l.seen[digest] {
		l.Problem(it.Where, "is there twice")
		return
	}
	l.seen[digest] = true
	for _, fault := range line.content.Faults {
		l.Problem(it.Where, "%s", fault)
	}
	for _, r := range line.content.Results {
		key := [2]string{line.session, r.ID}
		l.results[key]++
	}
	if key := line.answerKey(); kind == "assistant" {
		l.parts[key] = append(l.parts[key], line)
		if len(l.parts[key]) > 1 {
			return
		}
	}
	l.lines = append(l.lines, line)
}

// answerKey returns the key that the lines of one response share.
func (c *claudeLine) answerKey() [2]string {
	if c.message != "" {
		return [2]string{c.session, c.message}
	}
	return [2]string{c.session, c.where}
}

func (l *claudeLog) write(line *claudeLine) {
	if line.open() != nil {
		return // reported when it was loaded
	}
	defer line.close()
	s := l.session(line)
	if line.role == "assistant" {
		s.writeAnswer(l, line)
		return
	}
	custom := append(l.summary(line), line.custom()...)
	if len(line.content.Results) > 0 {
		s.writeResults(line, custom)
	}
	if line.content.Says() {
		s.writePrompt(l, line, custom)
		return
	}
	s.prompts[line.uuid] = s.before(line)
}

// summary is the summary that ends with a line.
func (l *claudeLog) summary(line *claudeLine) []records.Pair {
	summary, ok := l.summaries[line.uuid]
	if !ok {
		return nil
	}
	l.added[line.uuid] = true
	return []records.Pair{records.Entry("summary", summary)}
}

// key identifies a line by everything that the file records about it.
func (l *claudeLog) key(line *claudeLine) string {
	return records.Sum(line.raw, []byte(l.summaries[line.uuid]))
}

// session returns the session of a line. If several files may describe the session, its record has only the id.
func (l *claudeLog) session(line *claudeLine) *claudeSession {
	if s := l.sessions[line.session]; s != nil {
		return s
	}
	spec := records.SessionSpec{ID: line.session, Metadata: []records.Pair{records.Entry("session_id", line.session)}}
	if _, keyed := records.UUIDText(line.session); !keyed {
		spec.Created = line.time
	}
	s := &claudeSession{Session: l.Builder.NewSession(spec), prompts: make(map[string]*records.PromptRef),
		agents: make(map[string]string)}
	l.sessions[line.session] = s
	return s
}

// rest returns the fields of a line other than its message, as metadata.
func (c *claudeLine) rest() []records.Pair {
	return records.Flatten(c.fields.Without("type", "message", "toolUseResult", "timestamp", "sessionId"))
}

// custom returns the metadata of a line: everything but the texts, calls and results of its message.
func (c *claudeLine) custom() []records.Pair { return append(c.content.Custom(), c.rest()...) }

// before returns the prompt that precedes a line: that of its parent, or the last one of its chain.
func (s *claudeSession) before(line *claudeLine) *records.PromptRef {
	if p := s.prompts[line.parent]; p != nil && line.parent != "" {
		return p
	}
	if line.sidechain {
		return nil
	}
	return s.main
}

func (s *claudeSession) writePrompt(l *claudeLog, line *claudeLine, custom []records.Pair) {
	before := s.before(line)
	spec := records.PromptSpec{
		Where: line.where, Text: line.content.Text(), Time: line.time, Custom: custom, Root: before == nil,
	}
	spec.Key = []string{l.key(line), before.Identity()}
	spec.Follows = before
	spec.Message = line.content.Message(message.User)
	p := s.Prompt(spec)
	s.prompts[line.uuid] = p
	if !line.sidechain {
		s.main = p
		return
	}
	agent := s.agents[line.parent]
	if agent == "" {
		agent = s.transfer(line)
	}
	s.agents[line.uuid] = agent
}

// transfer returns the sub-agent of a side chain, from the call that assigned its task if any, and records the handoff.
func (s *claudeSession) transfer(line *claudeLine) string {
	task := claudeTask{agent: line.agent(), by: s.answer}
	for _, t := range slices.Backward(s.tasks) {
		if t.prompt == line.content.Text() {
			task = t
			task.agent = cmp.Or(task.agent, line.agent())
			break
		}
	}
	task.by.TransfersTo(task.agent)
	return task.agent
}

func (s *claudeSession) writeResults(line *claudeLine, custom []records.Pair) {
	used := line.fields.Object("toolUseResult")
	results := slices.Clone(line.content.Results)
	for i := range results {
		results[i].Metadata = append(results[i].Metadata, records.Flatten(used)...)
		if !line.content.Says() {
			results[i].Metadata = append(results[i].Metadata, custom...)
		}
	}
	s.AddResults(s.Session, line.where, results, line.time)
}

// writeAnswer writes a response, whose blocks are on one line or several.
func (s *claudeSession) writeAnswer(l *claudeLog, line *claudeLine) {
	lines := l.parts[line.answerKey()]
	before := s.before(line)
	if before == nil {
		before = s.LastOrOpening()
	}
	whole := &conversation.Blocks{}
	key := []string{before.Identity()}
	var custom []records.Pair
	end := line.body
	for _, part := range lines {
		if part != line && part.open() == nil {
			end = part.body
			defer part.close()
		}
		whole.Add(part.content)
		key = append(key, l.key(part))
		custom = append(custom, l.summary(part)...)
		s.prompts[part.uuid] = before
	}
	custom = append(custom, line.rest()...)
	spec := conversation.AnthropicResponse(line.where, end, whole, records.ResponseSpec{Time: line.time, Custom: custom})
	spec.Key = key
	r := s.Response(before, spec)
	s.writeTools(l, line, r, whole)
	if !line.sidechain {
		s.answer = r
		return
	}
	agent := cmp.Or(s.agents[line.parent], line.agent())
	for _, part := range lines {
		s.agents[part.uuid] = agent
	}
	r.HandledBy(agent)
}

// writeTools writes the tool calls of a response.
func (s *claudeSession) writeTools(l *claudeLog, line *claudeLine, r *records.ResponseRef, b *conversation.Blocks) {
	for i, c := range b.Calls {
		key := [2]string{line.session, c.ID}
		if l.results[key] > 0 {
			l.results[key]--
		} else if len(c.ID) >= records.MinUniqueIDBytes { // iFlow repeats a call in the next message
			b.Calls[i].Repeated = s.LookBack(func(earlier *records.CallRef) bool {
				return earlier.CallID == c.ID && earlier.Node.ToolName == c.Name && earlier.Node.Parameters == c.Parameters
			}) != nil
		}
		if f := jsonvalue.FieldsIn(c.Parameters); f != nil && f.FirstText("prompt") != "" {
			s.tasks = append(s.tasks, claudeTask{
				prompt: f.FirstText("prompt"), agent: f.FirstText("subagent_type"), by: r,
			})
		}
	}
	s.AddCalls(s.Session, r, b.Calls, records.CallSpec{Where: line.where, Time: line.time})
	s.AddResults(s.Session, line.where, b.Results, line.time)
}

// agent returns the default name for the agent of a side chain.
func (c *claudeLine) agent() string {
	return cmp.Or(c.fields.FirstText("agentId"), "sidechain")
}
