package record

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// promptText returns the content of a message's prompt, which must not be empty: its text, or what kinds of parts it has.
func promptText(m message.Message) string {
	if text := m.Text(); text != "" {
		return text
	}
	var kinds []string
	for _, p := range m.Parts {
		if !slices.Contains(kinds, string(p.Kind)) {
			kinds = append(kinds, string(p.Kind))
		}
	}
	if len(kinds) == 0 {
		return "[empty]"
	}
	return "[" + strings.Join(kinds, ", ") + "]"
}

// The defaults of the original calls, and the names of the fields that can hold one.
const (
	unknownModel       = stored.UnknownModel
	defaultTemperature = 0.7
	defaultFinish      = "stop"

	modelField       = "model"
	temperatureField = "temperature"
	finishField      = "finish_reason"
	usageField       = "token_usage"
	latencyField     = "latency_ms"
)

// state removes a field from those that the caller did not state, and reports whether it was among them.
func state(n *pb.Node, field string) bool {
	i := slices.Index(n.Recording.Unstated, field)
	if i >= 0 {
		n.Recording.Unstated = slices.Delete(n.Recording.Unstated, i, i+1)
	}
	return i >= 0
}

// A thread is where a conversation stands after some of its messages.
type thread struct {
	// entryID is the last entry, and promptID the last prompt.
	entryID, promptID string
	// replyID is the response of the last reply. calls are its tool calls that have no result yet; the others have no name.
	replyID string
	calls   []message.ToolCall
}

// answer returns the index of the tool call that a result answers, or -1: by id, else the first open one of that name.
func (t *thread) answer(m message.Message) int {
	i := slices.IndexFunc(t.calls, func(c message.ToolCall) bool { return c.Name != "" && m.ToolCallID != "" && c.ID == m.ToolCallID })
	if i < 0 {
		i = slices.IndexFunc(t.calls, func(c message.ToolCall) bool {
			return c.Name != "" && (c.ID == "" || m.ToolCallID == "") && (m.Name == "" || m.Name == c.Name)
		})
	}
	if i >= 0 {
		t.calls[i].Name = ""
	}
	return i
}

// storeInput plans the messages of a call's input that are new, sets the context of recorded, and returns the id of the
// last prompt.
func (p *planner) storeInput(c *call, recorded *pb.ModelCall) (promptID string) {
	if c.Aside {
		p.storeAside(c, recorded)
		return ""
	}
	t, inherited := p.continuation(c, recorded)
	recorded.Partial = recorded.Partial || c.Incomplete
	// Another report of the call is compared by the count before any split.
	recorded.InputCount = uint32(len(c.turns))
	if p.keepsTraces() {
		recorded.NamedReplies, recorded.Sent = namedReplies(c.turns), c.sent
	}
	first := p.resume(c, t)
	if first == 0 {
		c = p.splitReplies(p.withWholeInput(c))
	}
	if p.Err != nil {
		return ""
	}
	p.storeMessages(c, t, first)
	recorded.ParentEntryId, recorded.InputDigest = t.entryID, c.inputDigest
	setContext(recorded, c.input, inherited)
	return t.promptID
}

func namedReplies(turns []*inputMessage) (n uint32) {
	for _, in := range turns {
		if in.named {
			n++
		}
	}
	return n
}

// withWholeInput returns a call in whose input every message is parsed.
func (p *planner) withWholeInput(c *call) *call {
	if len(c.resent.pieces) == 0 || c.shortened != nil { // see checkContinued
		return c
	}
	whole := p.prepare(p.parsed(c.Call))
	whole.output, whole.outputDigest, whole.choice = c.output, c.outputDigest, c.choice
	return whole
}

// storeMessages gives the system messages of an input and its turns from the index first on their entries, plans those
// that are new, and advances t past them. Unless first is 0, that turn has its entry already.
func (p *planner) storeMessages(c *call, t *thread, first int) {
	for _, in := range c.input {
		if in.Role.IsInstruction() {
			in.entry = p.sideEntry(in.Message, in.digest, place("input", in.Message))
		}
	}
	m := p.newMatcher(c.turns)
	var run []*pb.Node
	if first > 0 {
		run = m.run(first, c.turns[first].entry)
	}
	for i := first; i < len(c.turns); i++ {
		in := c.turns[i]
		if len(run) == 0 {
			run = m.longestRun(i, t.entryID)
		}
		if len(run) == 0 && i <= m.lastReply && p.current.lacksText {
			p.warn(recorded.ImportedReason, "masked or deleted messages of an imported session cannot be matched, so its history may be stored again")
		}
		answered := -1
		if in.Role == message.Tool {
			answered = t.answer(in.Message)
		}
		if len(run) > 0 {
			in.entry, run = run[0], run[1:]
			p.revisit(c, i)
		} else {
			in.entry = p.putEntry(in.Message, in.digest, t.entryID, p.storeTurn(c, i, t, answered))
			stored.Entry(in.entry).Provisional = c.Assembled
		}
		t.entryID, m.used[in.entry.Id] = in.entry.Id, true
		switch {
		case in.Role.IsPrompt():
			t.promptID = stored.Entry(in.entry).NodeId
		case in.isReply():
			t.replyID, t.calls = stored.Entry(in.entry).NodeId, slices.Clone(in.ToolCalls)
		}
	}
}

// setContext stores the entries of an input as runs. The inherited runs come after its leading system messages. A
// message without an entry is in the run of the next one that has one.
func setContext(stored *pb.ModelCall, input []*inputMessage, inherited []*pb.ContextRun) {
	count, skipped := 0, uint32(0)
	inherit := func() {
		for _, run := range inherited {
			stored.Context, count = append(stored.Context, &pb.ContextRun{LastEntryId: run.LastEntryId, Count: run.Count}), count+int(run.Count)
		}
		inherited = nil
	}
	for _, in := range input {
		if !in.Role.IsInstruction() {
			inherit()
		}
		switch {
		case in.entry == nil:
			skipped++
		case skipped > 0:
			stored.Context = append(stored.Context, &pb.ContextRun{LastEntryId: in.entry.Id, Count: skipped + 1})
			skipped = 0
		default:
			stored.Context = appendRun(stored.Context, in.entry)
		}
		if in.reasoning {
			stored.Reasoning = append(stored.Reasoning, make([]byte, count/8+1-len(stored.Reasoning))...)
			stored.Reasoning[count/8] |= 1 << (count % 8)
		}
		count++
	}
	inherit()
}

func appendRun(runs []*pb.ContextRun, entry *pb.Node) []*pb.ContextRun {
	if n := len(runs); n > 0 && runs[n-1].LastEntryId == stored.Entry(entry).ParentId {
		runs[n-1] = &pb.ContextRun{LastEntryId: entry.Id, Count: runs[n-1].Count + 1}
		return runs
	}
	return append(runs, &pb.ContextRun{LastEntryId: entry.Id, Count: 1})
}

// maxInheritedRuns keeps the context of a long chain of continued calls within the size of a recording.
const maxInheritedRuns = 5000

// continuation returns where the conversation stands before a call's input, and the context up to there. Both are empty
// unless the provider keeps the conversation.
func (p *planner) continuation(c *call, modelCall *pb.ModelCall) (*thread, []*pb.ContextRun) {
	if c.PreviousCallID == "" {
		return &thread{}, nil
	}
	modelCall.Partial = true
	for previous := range p.lookup(recorded.CallKey(c.PreviousCallID, 0), maxCandidates) {
		before := previous.Recording.Call
		if before.GetOutputDigest() == nil || len(before.Context) > maxInheritedRuns ||
			recorded.ContextLength(before)+len(c.input) >= graph.MaxContextMessages {
			continue
		}
		var t *thread
		var runs []*pb.ContextRun
		if previous.SessionId == p.current.ID {
			t, runs = p.threadAfter(previous)
		} else if p.continues(previous.SessionId) {
			t, runs = p.copyConversation(c, previous)
		}
		if t == nil {
			continue
		}
		// New instructions replace those of the previous call.
		for c.input[0].Role.IsInstruction() && len(runs) > 0 && message.Role(stored.Entry(p.Node(runs[0].LastEntryId)).GetRole()).IsInstruction() {
			runs = runs[1:]
		}
		modelCall.Partial = before.Partial
		return t, runs
	}
	return &thread{}, nil
}

// threadAfter returns where the conversation stands after a response of the current session, and the context up to
// there. The thread is nil if the response has no place in a conversation.
func (p *planner) threadAfter(previous *pb.Node) (*thread, []*pb.ContextRun) {
	before := previous.Recording.Call
	entry := p.child(before.ParentEntryId, before.OutputDigest)
	if entry == nil {
		return nil, nil
	}
	t := &thread{entryID: entry.Id, promptID: previous.GetResponse().GetPromptId(), replyID: previous.Id}
	for _, id := range previous.Recording.ToolInvocationIds {
		tool := p.Node(id)
		t.calls = append(t.calls, message.ToolCall{ID: tool.GetRecording().GetToolCallId(), Name: tool.GetToolInvocation().GetToolName()})
	}
	return t, appendRun(slices.Clone(before.Context), entry)
}

// continues reports whether the current session is a successor of another, or in its series.
func (p *planner) continues(id string) bool {
	if p.seriesOf(id) == p.seriesOf(p.current.ID) {
		return true
	}
	for seen := map[string]bool{}; id != "" && id != p.current.ID && !seen[id]; {
		seen[id], id = true, p.newest(recorded.SuccessorKey(id)).GetId()
	}
	return id == p.current.ID
}

// copyConversation is threadAfter for a response of a closed session. It stores that conversation in the current session
// as if the call had resent it, because a context must survive the archival or deletion of any other session.
func (p *planner) copyConversation(c *call, previous *pb.Node) (*thread, []*pb.ContextRun) {
	before := previous.Recording.Call
	entries := p.contextEntries(before)
	if len(entries) == 0 {
		return nil, nil
	}
	output := &pb.ContextEntry{Role: string(message.Assistant), NodeId: previous.Id, Digest: before.OutputDigest}
	entries = append(entries, &pb.Node{Recording: &pb.Recording{Entry: output}})
	resent, bytes := *c.Call, 0
	resent.Input, resent.resent.pieces = nil, nil
	for _, e := range entries {
		it := recorded.ItemOf(p.Cache, stored.Entry(e))
		if it.Changed || it.Deleted || it.Refused {
			it.Screened = &message.Screened{Digest: stored.Entry(e).Digest, Refused: it.Deleted || it.Refused}
		}
		resent.Input, bytes = append(resent.Input, it.Message), bytes+it.Size()
		if bytes > graph.MaxCallBytes {
			return nil, nil
		}
	}
	history, t, copied := p.prepare(&resent), &thread{}, &pb.ModelCall{}
	p.storeMessages(history, t, 0)
	p.addSubjectsOf(p.session(previous.SessionId))
	for i, in := range history.input {
		e, id := stored.Entry(in.entry), stored.Entry(entries[i]).NodeId
		if p.pending[in.entry.Id] != nil && e.NodeId == "" && p.Node(id) == nil {
			e.NodeId = id // so that it reads as deleted, not as refused
		}
	}
	setContext(copied, history.input, nil)
	return t, copied.Context
}

// putEntry plans the entry of a message. nodeID is empty if a plugin refused the message.
func (p *planner) putEntry(m message.Message, digest []byte, parentID, nodeID string) *pb.Node {
	p.noteNew(m, nodeID)
	n := p.newNode(stored.EntryType)
	n.Recording.Entry = &pb.ContextEntry{
		Digest: digest, ParentId: parentID, NodeId: nodeID, Role: string(m.Role),
		ToolCallId: m.ToolCallID, IsError: m.IsError, Named: m.Role == message.Tool && m.Name != "",
	}
	p.put(n, "")
	return n
}

// sideEntry returns the entry of a message outside the tree, which a session has once, and plans it if it is new.
func (p *planner) sideEntry(m message.Message, digest []byte, field string) *pb.Node {
	if e := p.child("", digest); e != nil {
		return e
	}
	return p.putEntry(m, digest, "", p.storeMessage(m, field))
}

// settingEntry is sideEntry for tool definitions or parameters, and returns the entry's id.
func (p *planner) settingEntry(role message.Role, value any) string {
	last := p.settings[role]
	if !reflect.DeepEqual(value, last.value) {
		m := message.NewText(role, message.JSONText(value))
		last = setting{value, m, p.Message(m)}
		p.settings[role] = last
	}
	return p.sideEntry(last.message, last.digest, string(role)).Id
}

// toolsEntry returns the id of the entry of a call's tool definitions, and plans it if it is new.
func (p *planner) toolsEntry(c *Call) string {
	if c.resent.toolsDigest != nil {
		if e := p.child("", c.resent.toolsDigest); e != nil {
			return e.Id
		}
	}
	if c.resent.rawTools {
		c = p.parsed(c)
	}
	return p.settingEntry(keyed.ToolsRole, c.Tools)
}

// A setting is tool definitions or parameters as a message. The calls of a batch mostly have the same ones.
type setting struct {
	value   any
	message message.Message
	digest  []byte
}

// storeMessage plans a hidden message node and returns its id, or "" if a plugin refuses it.
func (p *planner) storeMessage(m message.Message, field string) string {
	n, l := p.newNode(stored.MessageType), recorded.LayoutOf(m)
	n.Recording.Role, n.Recording.Name, n.Recording.Text = string(m.Role), m.Name, m.Text()
	if !p.screen(n, l, field) {
		return ""
	}
	p.put(n, l.Encode())
	return n.Id
}

// storeTurn plans the node of a new turn and returns its id, or "" if a plugin refuses it. answered is the index of the
// tool call that it is the result of.
func (p *planner) storeTurn(c *call, i int, t *thread, answered int) string {
	in := c.turns[i]
	field := place("input", in.Message)
	p.answerHosted(t.replyID, in.Message)
	switch {
	case in.Role.IsPrompt():
		return p.storePrompt(c, i, t, field)
	case in.Role == message.Tool:
		if ids := p.Node(t.replyID).GetRecording().GetToolInvocationIds(); answered >= 0 && answered < len(ids) {
			if id, handled := p.storeResult(p.Node(ids[answered]), in, field); handled {
				return id
			}
		}
		return p.storeMessage(in.Message, field)
	}
	if whole := p.replyWithCalls(c, i, t.entryID); whole != nil {
		return whole.Id
	}
	n := p.newResponse(t.promptID)
	n.Recording.Inferred, n.GetResponse().Timestamp = true, stored.Timestamp(c.Start, c.End)
	if c.keyless() {
		stored.AddKey(n, p.historyKey(c, impliedReply, i))
	}
	l := setReply(n, in.Message)
	if !p.screen(n, l, field) {
		return ""
	}
	p.put(n, l.Encode())
	p.storeToolCalls(n, in.Message, field)
	p.storeHosted(n, in.Message, field)
	if len(n.Recording.ToolInvocationIds) > 0 && p.isOfEarlierDay(c, i, t) {
		p.setToolsInferred(n, true)
	}
	return n.Id
}

func (p *planner) storePrompt(c *call, i int, t *thread, field string) string {
	m := c.turns[i].Message
	n, l := p.newNode(stored.PromptType), recorded.LayoutOf(m)
	metadata := &pb.PromptMetadata{Model: unknownModel, Temperature: defaultTemperature}
	if m.Name != "" {
		metadata.Custom = map[string]string{stored.NameMetadata: m.Name}
	}
	n.NodeData = &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: n.SessionId, Content: promptText(m), Timestamp: stored.Timestamp(c.Start, c.End), Metadata: metadata}}
	n.Recording.Inferred, n.Recording.Unstated = true, []string{modelField, temperatureField}
	if i == len(c.turns)-1 {
		describePrompt(n, c)
	}
	if !p.screen(n, l, field) {
		return ""
	}
	p.put(n, l.Encode()).Follows = t.promptID
	return n.Id
}

// describePrompt gives a prompt the time and the settings of the call that ends with it. Values that a prompt cannot
// hold are left to the stored parameters.
func describePrompt(n *pb.Node, c *call) {
	prompt := n.GetPrompt()
	metadata := prompt.Metadata
	n.Recording.Inferred, prompt.Timestamp = false, cmp.Or(stored.Timestamp(c.Start, c.End), prompt.Timestamp)
	if c.Model != "" && state(n, modelField) {
		metadata.Model = c.Model
	}
	temperature, maxTokens := message.Sampling(c.Parameters)
	if temperature != nil && *temperature >= 0 && *temperature <= graph.MaxTemperature && state(n, temperatureField) {
		metadata.Temperature = *temperature
	}
	if maxTokens != nil && *maxTokens >= 0 && *maxTokens <= math.MaxInt32 {
		metadata.MaxTokens = new(int32(*maxTokens))
	}
	names := message.ToolNames(c.Tools)
	metadata.ToolsAvailable = nil
	for _, name := range names[:min(len(names), graph.MaxToolsAvailable)] {
		metadata.ToolsAvailable = append(metadata.ToolsAvailable, recorded.Clip(name, graph.MaxNameBytes))
	}
}

// revisit completes the node of a turn that is stored already with what this call knows about it.
func (p *planner) revisit(c *call, i int) {
	in := c.turns[i]
	isLastPrompt := in.Role.IsPrompt() && i == len(c.turns)-1
	if !isLastPrompt && (!in.isReply() || in.Name == "" && !in.Has(message.Reasoning)) {
		return
	}
	turn := p.Node(stored.Entry(in.entry).NodeId)
	r := turn.GetRecording()
	addName := in.Name != "" && stored.Speaker(turn) == ""
	addReasoning := in.Has(message.Reasoning) && !r.GetHasReasoning() && len(r.GetChanged()) == 0
	if isLastPrompt && (!r.GetInferred() || turn.GetPrompt() == nil) || !isLastPrompt && (!addName && !addReasoning || r.GetRefused() || turn.GetResponse() == nil) {
		return
	}
	n := p.edit(turn)
	if n == nil {
		return
	}
	var l *recorded.Layout
	switch {
	case isLastPrompt:
		describePrompt(n, c)
	case addReasoning:
		l = setReply(n, in.Message)
	default:
		addCustom(n, map[string]string{stored.NameMetadata: in.Name})
	}
	if p.screen(n, l, place("input", in.Message)) {
		p.put(n, l.Encode())
	}
}
