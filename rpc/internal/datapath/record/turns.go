package record

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// storeTurn plans the node of a new turn and returns its id, or "" if a plugin refuses it. answered is the index of the
// tool call that it is the result of.
func (w *callWriter) storeTurn(c *request.Prepared, i int, t *matching.Cursor, answered int) string {
	in := c.Turns[i]
	field := request.Place("input", in.Message)
	w.tools.AnswerHosted(t.ReplyID, in.Message)
	switch {
	case in.Role.IsPrompt():
		return w.storePrompt(c, i, t, field)
	case in.Role == message.Tool:
		if ids := w.draft.Node(t.ReplyID).GetRecording().GetToolInvocationIds(); answered >= 0 && answered < len(ids) {
			tool := w.draft.Node(ids[answered])
			if original := w.parallel.Original(w.draft, tool); original != nil {
				w.tools.StoreResult(original, in, field)
			}
			if id, handled := w.tools.StoreResult(tool, in, field); handled {
				return id
			}
		}
		return w.storeMessage(in.Message, field)
	}
	if whole := w.replyWithCalls(c, i, t.EntryID); whole != nil {
		return whole.Id
	}
	if spoken := w.spokenReply(in.Message); spoken != nil {
		return spoken.Id
	}
	n := w.newResponse(t.PromptID)
	n.Recording.Inferred = true
	original := w.originalOf(c, i, t)
	n.GetResponse().Timestamp = w.dateTurn(n, original)
	if c.Keyless() {
		stored.AddKey(n, request.HistoryKey(w.draft, c, request.ImpliedReply, i))
	}
	if i > 0 {
		stored.AddKey(n, recorded.CopyKey(recorded.UserName(w.draft.Node(w.session.ID)), c.Turns[i-1].Digest, in.Digest))
	}
	l := setReply(n, in.Message)
	if !w.plugins.Node(n, l, field) {
		return ""
	}
	w.addOriginalCopyKey(n)
	w.addAnswerKey(n)
	w.draft.Put(n, l.Encode())
	w.tools.StoreToolCalls(n, in.Message, field)
	w.tools.StoreHosted(n, in.Message, field)
	if len(n.Recording.ToolInvocationIds) == 0 {
		return n.Id
	}
	if original.Found || w.isOfEarlierDay(c, i, t) || w.isSplitReply(c, n) {
		dedup.SetToolsInferred(w.draft, n, true)
	}
	return n.Id
}

// isSplitReply reports whether an inferred response only repeats one of the parallel tool calls of a recorded reply.
func (w *callWriter) isSplitReply(c *request.Prepared, n *pb.Node) bool {
	ids := n.Recording.ToolInvocationIds
	if len(ids) != 1 || c.TraceID == "" {
		return false
	}
	if w.parallel == nil {
		w.parallel = toolcalls.ParallelOf(w.draft, c.TraceID)
	}
	return w.parallel.Original(w.draft, w.draft.Node(ids[0])) != nil
}

func (w *callWriter) storePrompt(c *request.Prepared, i int, t *matching.Cursor, field string) string {
	m := c.Turns[i].Message
	n := txn.NewNode(w.session.ID, stored.PromptType)
	l := recorded.LayoutOf(m)
	metadata := &pb.PromptMetadata{Model: unknownModel, Temperature: defaultTemperature}
	if m.Name != "" {
		metadata.Custom = map[string]string{stored.NameMetadata: m.Name}
	}
	n.NodeData = &pb.Node_Prompt{Prompt: &pb.PromptNode{
		SessionId: n.SessionId, Content: promptText(m), Metadata: metadata,
	}}
	recorded.AddFileNames(n, m)
	n.Recording.Inferred = true
	n.Recording.Unstated = []string{recorded.ModelField, recorded.TemperatureField}
	n.GetPrompt().Timestamp = w.dateTurn(n, w.originalOf(c, i, t))
	addDetails(n.GetPrompt(), c.Turns[i].Details, stored.FirstTime(c.End, c.Start))
	if i == len(c.Turns)-1 && !c.IsUnanswered() {
		describePrompt(n, c)
	}
	if !w.plugins.Node(n, l, field) {
		return ""
	}
	w.draft.Put(n, l.Encode()).Follows = t.PromptID
	return n.Id
}

// originalOf looks up a new turn in the previous sessions. A turn that cannot be resent from them, such as one that
// follows a call of this session, gets the time of its call.
func (w *callWriter) originalOf(c *request.Prepared, i int, t *matching.Cursor) matching.Original {
	own := matching.Original{Time: stored.FirstTime(c.PromptTime, c.Start, c.End), Dated: true}
	if i == len(c.Turns)-1 && !c.Turns[i].IsReply() {
		return own
	}
	if recorded.ContinuedSession(w.draft.Node(w.session.ID)) == "" {
		return own
	}
	if reply := w.draft.Node(t.ReplyID); reply != nil && !reply.GetRecording().GetInferred() {
		return own
	}
	if w.originalsFor != c {
		w.originalsFor = c
		w.originals = w.tree.Originals(c)
	}
	if i >= len(w.originals) {
		return own
	}
	return w.originals[i]
}

// dateTurn returns the timestamp of a new turn, and marks the turn if that is only an upper bound.
func (w *callWriter) dateTurn(n *pb.Node, original matching.Original) *timestamppb.Timestamp {
	if !original.Dated {
		n.Recording.Unstated = append(n.Recording.Unstated, recorded.TimeField)
	}
	return stored.Timestamp(original.Time)
}

// describePrompt gives a prompt the time and the settings of the call that ends with it. Values that a prompt cannot
// hold are left to the stored parameters.
func describePrompt(n *pb.Node, c *request.Prepared) {
	prompt := n.GetPrompt()
	metadata := prompt.Metadata
	n.Recording.Inferred = false
	recorded.MarkStated(n, recorded.TimeField)
	prompt.Timestamp = cmp.Or(stored.Timestamp(c.PromptTime, c.Start, c.End), prompt.Timestamp)
	if c.Model != "" && recorded.MarkStated(n, recorded.ModelField) {
		metadata.Model = c.Model
	}
	temperature, maxTokens := message.Sampling(c.Parameters)
	hasTemperature := temperature != nil && *temperature >= 0 && *temperature <= graph.MaxTemperature
	if hasTemperature && recorded.MarkStated(n, recorded.TemperatureField) {
		metadata.Temperature = *temperature
	}
	if maxTokens != nil && *maxTokens >= 0 && *maxTokens <= math.MaxInt32 {
		metadata.MaxTokens = new(int32(*maxTokens))
	}
	names := message.ToolNames(c.Tools)
	metadata.ToolsAvailable = nil
	for _, name := range names[:min(len(names), graph.MaxToolsAvailable)] {
		metadata.ToolsAvailable = append(metadata.ToolsAvailable, truncate.Bytes(name, graph.MaxNameBytes))
	}
}

// revisit completes the node of a turn that is stored already with what this call knows about it.
func (w *callWriter) revisit(c *request.Prepared, i int) {
	in := c.Turns[i]
	isLastPrompt := in.Role.IsPrompt() && i == len(c.Turns)-1 && !c.IsUnanswered()
	isDetailedReply := in.IsReply() && (in.Name != "" || in.Has(message.Reasoning))
	if !isLastPrompt && !isDetailedReply {
		return
	}
	turn := w.draft.Node(stored.Entry(in.Entry).NodeId)
	r := turn.GetRecording()
	addName := in.Name != "" && stored.Speaker(turn) == ""
	addReasoning := in.Has(message.Reasoning) && !r.GetHasReasoning() && len(r.GetChanged()) == 0
	completesPrompt := isLastPrompt && r.GetInferred() && turn.GetPrompt() != nil
	isStoredReply := !isLastPrompt && turn.GetResponse() != nil && !r.GetRefused()
	completesReply := isStoredReply && (addName || addReasoning)
	if !completesPrompt && !completesReply {
		return
	}
	n := w.draft.Edit(turn)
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
		recorded.AddCustom(n, map[string]string{stored.NameMetadata: in.Name})
	}
	if w.plugins.Node(n, l, request.Place("input", in.Message)) {
		w.draft.Put(n, l.Encode())
	}
}

// isOfEarlierDay reports whether the reply at index i of an input is resent from another session of the series: no call
// of this day asked its question, and the conversation has moved on or the previous session has the reply.
func (w *callWriter) isOfEarlierDay(c *request.Prepared, i int, t *matching.Cursor) bool {
	if routing.RolloverOf(w.draft, w.session.ID) == nil {
		return false
	}
	if t.PromptID != "" && !w.draft.Node(t.PromptID).GetRecording().GetInferred() {
		return false
	}
	return slices.ContainsFunc(c.Turns[i:], func(in *request.Message) bool { return in.Role.IsPrompt() }) ||
		routing.HasMessage(w.draft, w.draft.Session(routing.PreviousID(w.draft, w.session.ID)), c.Turns[i].Digest)
}

// replyWithCalls returns the response that the turn at i is a copy of without its tool calls, or nil. The result after
// the turn names one of those calls. parentID is the entry before the turn.
func (w *callWriter) replyWithCalls(c *request.Prepared, i int, parentID string) *pb.Node {
	if len(c.Turns[i].ToolCalls) > 0 || i+1 == len(c.Turns) || c.Turns[i+1].ToolCallID == "" {
		return nil
	}
	isAnswered := func(id string) bool {
		return w.draft.Node(id).GetRecording().GetToolCallId() == c.Turns[i+1].ToolCallID
	}
	for n := range toolcalls.RecentResponses(w.draft, w.session) {
		r := n.GetRecording()
		if len(r.GetCall().GetContext()) > 0 && r.Call.ParentEntryId == parentID && slices.ContainsFunc(r.ToolInvocationIds, isAnswered) {
			return n
		}
	}
	return nil
}

// spokenReply returns the response of the session that a turn names by the id of its audio, or nil.
func (w *callWriter) spokenReply(m message.Message) *pb.Node {
	if m.AudioID() == "" || m.Words() != "" || len(m.ToolCalls) > 0 {
		return nil
	}
	for n := range w.draft.Lookup(recorded.AudioKey(m.AudioID()), txn.MaxCandidates) {
		if n.SessionId == w.session.ID {
			return n
		}
	}
	return nil
}

// promptText returns the content of a message's prompt, which must not be empty: its text, or what kinds of parts it has.
func promptText(m message.Message) string {
	if text := m.Words(); text != "" {
		return text
	}
	var kinds []string
	for _, p := range m.Parts {
		if !slices.Contains(kinds, string(p.ShownKind())) {
			kinds = append(kinds, string(p.ShownKind()))
		}
	}
	if len(kinds) == 0 {
		return "[empty]"
	}
	return "[" + strings.Join(kinds, ", ") + "]"
}
