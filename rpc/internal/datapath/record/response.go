package record

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// call plans a call. It returns an error, and plans nothing, if the call is refused.
func (p *planner) call(reported *Call) (err error) {
	reported = p.expand(reported)
	if reported == nil {
		return errContinuationUnknown()
	}
	if reported.Update != nil {
		reported, err = p.completeUpdate(reported)
		if err != nil {
			return err
		}
	}
	if err := reported.validate(p.snap.Now); err != nil {
		return err
	}
	c := p.prepare(reported)
	if c.Amendment && (p.findCall(c, nil) == nil || p.isMisplaced(c)) {
		p.warnIfInOtherSession(c, p.newest(spanKey(c, c.SpanID)))
		return nil
	}
	var replies []message.Message
	executions := slices.Clone(c.Executions)
	for _, m := range c.Output {
		if m.Role == message.Assistant {
			replies = append(replies, m)
		} else { // the provider ran the tool
			executions = append(executions, &Execution{ToolCallID: m.ToolCallID, Name: m.Name, Result: new(m.Text()), Failed: m.IsError, Echo: true})
		}
	}
	if len(replies) > 0 {
		c.output, c.outputDigest = &replies[0], p.Message(replies[0])
	}
	known, err := p.route(c)
	if err != nil {
		return err
	}
	if !p.checkContinued(c) {
		return p.Err
	}
	p.reindex()
	p.hideScopeOfCall(c)
	id := p.respond(c, known)
	if !p.checkContinued(c) {
		return p.Err
	}
	for c.choice = 1; c.choice < len(replies); c.choice++ {
		c.output, c.outputDigest = &replies[c.choice], p.Message(replies[c.choice])
		p.respond(c, p.findChoice(c, p.Node(id)))
	}
	p.linkRecalled(c)
	p.shareSubjects(p.current.ID)
	for _, e := range executions {
		p.execute(e, p.responsesOf(id))
	}
	p.discountIfArchived(p.Node(id))
	n := p.Node(id)
	p.result.SessionID, p.result.NodeID = p.current.ID, id
	p.result.hasOtherReports = len(stored.Call(n).GetReports()) > 1
	p.result.ContinuationToken = p.continuationToken(c, n)
	p.result.PromptID, p.result.ToolInvocationIDs = n.GetResponse().GetPromptId(), n.GetRecording().GetToolInvocationIds()
	p.warnIfInOtherSession(c, n)
	if c.usageProblem != "" {
		p.warn(tally.Tokens, recorded.Clip(c.usageProblem, recorded.MaxErrorBytes/8))
	}
	p.countCall(reported, known == nil)
	return nil
}

func (p *planner) newResponse(promptID string) *pb.Node {
	n := p.newNode(stored.ResponseType)
	n.NodeData = &pb.Node_Response{Response: &pb.ResponseNode{
		PromptId: promptID, TokenUsage: &pb.TokenUsage{}, Metadata: &pb.ResponseMetadata{Model: unknownModel, FinishReason: defaultFinish},
	}}
	n.Recording.Unstated = []string{modelField, finishField, usageField, latencyField}
	return n
}

// respond plans the response of a call, or completes known, and returns its id.
func (p *planner) respond(c *call, known *pb.Node) string {
	n := p.edit(known)
	if known != nil && n == nil {
		p.warnHeld()
		return known.Id
	}
	if n != nil && c.Update != nil && n.Recording.Call.GetSpanId() == c.SpanID { // not a generation around the call
		p.clearUpdated(n, c)
	}
	recorded := cmp.Or(n.GetRecording().GetCall(), &pb.ModelCall{Choice: uint32(c.choice)})
	addsInput, addsOutput := len(recorded.Context) == 0 && len(c.input) > 0, recorded.OutputDigest == nil && c.output != nil
	promptID := n.GetResponse().GetPromptId()
	if addsInput {
		promptID = p.storeInput(c, recorded)
	}
	if addsOutput {
		recorded.OutputDigest = c.outputDigest
	}
	// The output gets its place in the tree once both it and the input are known.
	needsEntry, implied := (addsInput || addsOutput) && len(recorded.Context) > 0 && recorded.OutputDigest != nil && !c.Aside, false
	lacksCalls := false
	if needsEntry {
		entry := p.child(recorded.ParentEntryId, recorded.OutputDigest)
		other := p.Node(stored.Entry(entry).GetNodeId())
		if entry == nil && addsOutput {
			other = p.replyWithoutCalls(c.output, recorded.ParentEntryId)
			lacksCalls = other != nil
		}
		if other.GetRecording().GetInferred() && other.GetResponse() != nil && p.edit(other) != nil {
			n, implied = p.takeOver(p.edit(other), n), true
		}
		needsEntry = entry == nil
	}
	if n == nil {
		n = p.newResponse(promptID)
	}
	n.Recording.Call = recorded
	linksPrompt := p.Nodes[n.Id] != nil && n.GetResponse().PromptId == "" && promptID != ""
	n.GetResponse().PromptId = cmp.Or(n.GetResponse().PromptId, promptID)
	p.identify(n, c)
	p.addReport(n, c)
	p.putResponse(n, c, addsOutput && (!implied || refreshes(n, *c.output)))
	if addsOutput && !n.Recording.Refused {
		if !implied || lacksCalls {
			p.storeToolCalls(n, *c.output, place("output", *c.output))
		}
		p.storeHosted(n, *c.output, place("output", *c.output))
	}
	if linksPrompt {
		p.link(n.Id, promptID, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, nil)
	}
	if needsEntry {
		stored.Entry(p.putEntry(message.Message{Role: message.Assistant}, recorded.OutputDigest, recorded.ParentEntryId, n.Id)).Provisional = c.Assembled
	}
	p.relate(p.Node(n.Id), c, addsInput, implied)
	return n.Id
}

// refreshes reports whether an output should replace the copy of it that a history gave, which may have been trimmed or
// lack parts. It must neither undo a change nor lose reasoning.
func refreshes(n *pb.Node, output message.Message) bool {
	return len(n.Recording.Changed) == 0 && (!n.Recording.HasReasoning || output.Has(message.Reasoning))
}

// takeOver makes a response that was inferred from a history that of its call. If half of the call was reported before,
// that response (half) gives up what it knows and is deleted.
func (p *planner) takeOver(inferred, half *pb.Node) *pb.Node {
	inferred.Recording.Inferred, inferred.Recording.Keys = false, nil
	p.setToolsInferred(inferred, false)
	if half != nil {
		to, from := inferred.GetResponse(), half.GetResponse()
		to.Timestamp, to.TokenUsage, to.Metadata = cmp.Or(from.Timestamp, to.Timestamp), from.TokenUsage, from.Metadata
		inferred.Recording.Unstated, inferred.Recording.Keys = half.Recording.Unstated, half.Recording.Keys
		noteReplaced(inferred, half)
		p.carryExecutions(inferred, half)
		p.delete(half.Id)
	}
	return inferred
}

// noteReplaced names the response whose tokens another has taken over, so that event consumers can count them once.
func noteReplaced(n, replaced *pb.Node) {
	const key = "replaces_response_id" // package registry reads it
	if totalTokens(replaced) > 0 {
		addCustom(n, map[string]string{key: cmp.Or(replaced.GetResponse().GetMetadata().GetCustom()[key], replaced.Id)})
	}
}

// identify gives a response the ids and lookup keys of a report.
func (p *planner) identify(n *pb.Node, c *call) {
	existing := n.Recording.Call
	existing.CallId, existing.Service = cmp.Or(existing.CallId, c.CallID), cmp.Or(existing.Service, c.Service)
	if existing.TraceId == "" {
		existing.TraceId, existing.SpanId = c.TraceID, c.SpanID
	}
	exact, byID := p.identityKeys(c)
	stored.AddKey(n, exact)
	stored.AddKey(n, byID)
	if c.ParentSpanID != "" {
		stored.AddKey(n, childKey(c, c.ParentSpanID))
	}
	if c.TraceID != "" {
		stored.AddKey(n, recorded.TraceKey(c.TraceID))
	}
	if c.keyless() && len(c.turns) > 0 && existing.OutputDigest != nil {
		whole := *c
		whole.outputDigest = existing.OutputDigest
		stored.AddKey(n, p.historyKey(&whole, recordedReply, len(c.turns)))
	}
	if existing.ToolsEntryId == "" && len(c.Tools) > 0 {
		existing.ToolsEntryId = p.toolsEntry(c.Call)
	}
	if existing.ParametersEntryId == "" && len(c.Parameters) > 0 {
		existing.ParametersEntryId = p.settingEntry(keyed.ParametersRole, c.Parameters)
	}
}

// putResponse adds what a report says to a response, and plans it if that changes it. If a plugin refuses, the call is
// still counted, without the text that this report adds.
func (p *planner) putResponse(n *pb.Node, c *call, withOutput bool) {
	before := p.Nodes[n.Id]
	describeResponse(n, c)
	p.describeCall(n.Recording.Call, c)
	bare := proto.CloneOf(n)
	labelled := p.labelCall(n.Recording.Call, c)
	addCustom(n, c.Metadata)
	if c.Error != "" {
		addCustom(n, map[string]string{stored.ErrorMetadata: recorded.Clip(c.Error, recorded.MaxErrorBytes)})
	}
	if c.usageProblem != "" && c.choice == 0 {
		addCustom(n, map[string]string{usageWarningMetadata: recorded.Clip(c.usageProblem, recorded.MaxErrorBytes/8)})
	}
	var l *recorded.Layout
	field := "output"
	if withOutput {
		l, field = setReply(n, *c.output), place(field, *c.output)
	}
	if (l != nil || labelled || !proto.Equal(n.GetResponse(), before.GetResponse())) && !p.screen(n, l, field) {
		n.NodeData, n.Recording, l = bare.NodeData, bare.Recording, nil
		n.Recording.Refused = n.Recording.Refused || withOutput && !before.GetRecording().GetInferred()
	}
	n.Recording.Call.Labels = recorded.LabelsOf(n.Recording.Call.Labels).Or(recorded.Labels{}).Stored() // masked tags may be equal
	if l != nil || !proto.Equal(n.GetResponse(), before.GetResponse()) || !proto.Equal(n.Recording, before.GetRecording()) {
		p.put(n, l.Encode())
	}
}

// describeResponse fills in the fields of a response that no earlier report stated, and raises its token counts.
func describeResponse(n *pb.Node, c *call) {
	r := n.GetResponse()
	metadata := r.Metadata
	if c.Model != "" && state(n, modelField) {
		metadata.Model = c.Model
	}
	reason := ""
	if c.output != nil {
		reason = c.output.FinishReason
	}
	if c.choice == 0 {
		reason = cmp.Or(message.NormalizeFinishReason(c.FinishReason), reason)
	}
	if c.Error != "" {
		n.Recording.Call.Failed, reason = true, cmp.Or(reason, "error")
	}
	if reason != "" && state(n, finishField) {
		metadata.FinishReason = recorded.Clip(reason, graph.MaxNameBytes)
	}
	if slices.Contains(n.Recording.Unstated, latencyField) {
		r.Timestamp = cmp.Or(stored.Timestamp(c.End, c.Start), r.Timestamp)
	}
	if ms, ok := stored.Milliseconds(c.Start, c.End); ok && state(n, latencyField) {
		metadata.LatencyMs = ms
	}
	if u, t := c.Usage, r.TokenUsage; u != nil && c.choice == 0 {
		state(n, usageField)
		t.PromptTokens, t.CompletionTokens = max(t.PromptTokens, u.Prompt), max(t.CompletionTokens, u.Completion)
		t.CachedTokens, t.CacheCreationTokens = max(t.CachedTokens, u.Cached), max(t.CacheCreationTokens, u.CacheCreation)
		t.ReasoningTokens, t.TotalTokens = max(t.ReasoningTokens, u.Reasoning), max(t.TotalTokens, t.PromptTokens+t.CompletionTokens)
	}
}

// addCustom adds custom metadata to a response under the keys that it lacks.
func addCustom(n *pb.Node, entries map[string]string) {
	if metadata := n.GetResponse().Metadata; len(entries) > 0 {
		custom := map[string]string{}
		maps.Copy(custom, metadata.Custom)
		addMissing(custom, entries)
		metadata.Custom = custom
	}
}

// setReply sets the content of a response, and returns the message's layout.
func setReply(n *pb.Node, m message.Message) *recorded.Layout {
	n.GetResponse().Content, n.Recording.HasReasoning = m.Text(), m.Has(message.Reasoning)
	stored.DropAttachment(n, stored.ContentField)
	if m.Name != "" {
		addCustom(n, map[string]string{stored.NameMetadata: m.Name})
	}
	return recorded.LayoutOf(m)
}
