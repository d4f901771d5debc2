package record

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

func (w *callWriter) newResponse(promptID string) *pb.Node {
	n := txn.NewNode(w.session.ID, stored.ResponseType)
	n.NodeData = &pb.Node_Response{Response: &pb.ResponseNode{
		PromptId: promptID, TokenUsage: &pb.TokenUsage{}, Metadata: &pb.ResponseMetadata{Model: unknownModel, FinishReason: defaultFinish},
	}}
	n.Recording.Unstated = []string{recorded.ModelField, recorded.FinishField, recorded.UsageField, recorded.LatencyField}
	return n
}

// respond plans the response of a call and returns its id. If an earlier report stored the response (known), it
// completes that one.
func (w *callWriter) respond(c *request.Prepared, known *pb.Node) string {
	n := w.draft.Edit(known)
	if known != nil && n == nil {
		w.notes.WarnHeld()
		return known.Id
	}
	if n != nil {
		c = w.reconcile(n, c)
	}
	modelCall := cmp.Or(n.GetRecording().GetCall(), &pb.ModelCall{Choice: uint32(c.Choice), ServiceIndexed: true})
	// In a chat, an answer may come first or directly after another, and so have no input of its own.
	addsInput := len(modelCall.Context) == 0 && (len(c.Messages) > 0 || c.IsFromChat())
	addsOutput := modelCall.OutputDigest == nil && c.Reply != nil
	promptID := n.GetResponse().GetPromptId()
	if addsInput {
		promptID = w.storeInput(c, modelCall)
	}
	w.notePrevious(c, modelCall)
	if addsOutput {
		modelCall.OutputDigest = c.OutputDigest
	}
	// The output gets its position in the tree once both it and the input are known.
	hasInput := len(modelCall.Context) > 0 || c.IsFromChat()
	fitsTree := hasInput && modelCall.OutputDigest != nil && !c.Aside
	needsEntry := (addsInput || addsOutput) && fitsTree
	implied := false
	lacksCalls := false
	if needsEntry {
		entry := w.tree.Child(modelCall.ParentEntryId, modelCall.OutputDigest)
		other := w.draft.Node(stored.Entry(entry).GetNodeId())
		if entry == nil && addsOutput {
			other = w.tree.PartialReply(c.Reply, modelCall.ParentEntryId)
			lacksCalls = other != nil
		}
		if other.GetRecording().GetInferred() && other.GetResponse() != nil && w.draft.Edit(other) != nil {
			modelCall.ArrivedAt = w.arrivalOf(known)
			n = w.takeOver(w.draft.Edit(other), n)
			implied = true
		}
		needsEntry = entry == nil
	}
	if n == nil {
		n = w.newResponse(promptID)
	}
	n.Recording.Call = modelCall
	if addsInput && c.IsFromChat() && !recorded.IsFromChat(n) {
		n.Recording.Unstated = append(n.Recording.Unstated, recorded.InputField)
	}
	linksPrompt := w.draft.Nodes[n.Id] != nil && n.GetResponse().PromptId == "" && promptID != ""
	n.GetResponse().PromptId = cmp.Or(n.GetResponse().PromptId, promptID)
	w.identify(n, c)
	if c.Choice == 0 {
		w.addReport(n)
	}
	w.putResponse(n, c, addsOutput && (!implied || refreshes(n, *c.Reply)))
	if addsOutput && !n.Recording.Refused {
		if !implied || lacksCalls {
			w.tools.StoreToolCalls(n, *c.Reply, request.Place("output", *c.Reply))
		}
		w.tools.StoreHosted(n, *c.Reply, request.Place("output", *c.Reply))
	}
	if linksPrompt {
		w.draft.Link(n.Id, promptID, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, nil)
	}
	if needsEntry {
		reply := message.Message{Role: message.Assistant}
		if c.Reply != nil {
			reply.Omitted = c.Reply.Omitted
		}
		stored.Entry(w.putEntry(reply, modelCall.OutputDigest, modelCall.ParentEntryId, n.Id)).Provisional = c.Assembled
	}
	w.relate(w.draft.Node(n.Id), c, addsInput, implied)
	return n.Id
}

// reconcile prepares a stored response for another report of its call, and returns what that report may add.
func (w *callWriter) reconcile(n *pb.Node, c *request.Prepared) *request.Prepared {
	if dedup.WasStoredWithoutSteps(n, c) {
		w.notes.Warn(tally.Tokens, "the call is already stored and keeps its tokens, which leave out billed steps of usage.iterations")
		c = withoutSteps(c)
	}
	if c.Update != nil && n.Recording.Call.GetSpanId() == c.SpanID { // not a generation around the call
		clearUpdated(w.draft, n, c)
	}
	if dedup.Completes(c, n) {
		clearEarlierState(w.draft, n)
	} else if c.IsFromChat() {
		dedup.Claim(n, stored.FirstTime(c.End, c.Start))
		addLatency(n, c)
		c = withoutStated(c, n)
	}
	return c
}

// addLatency gives an imported answer the latency that its first import lacked. The answer keeps its time.
func addLatency(response *pb.Node, c *request.Prepared) {
	ms, ok := stored.Milliseconds(c.Start, c.End)
	if !ok || !recorded.IsFromChat(response) || !stored.Unstated(response, recorded.LatencyField) {
		return
	}
	recorded.MarkStated(response, recorded.LatencyField)
	response.GetResponse().Metadata.LatencyMs = ms
	if call := stored.Call(response); call.StartTime != nil {
		call.StartTime = stored.Timestamp(call.StartTime.AsTime().Add(c.Start.Sub(c.End)))
	}
}

// unstoredValues names the values that a call states, and that its response does not have.
func unstoredValues(response *pb.Node, c *request.Prepared) (names []string) {
	given := request.TokenUsage(c.Usage)
	kept := recorded.TopLevelTokens(response.GetResponse())
	differs := func(count func(*pb.TokenUsage) int64) bool { return count(given) > 0 && count(given) != count(kept) }
	hasOtherCounts := differs((*pb.TokenUsage).GetPromptTokens) || differs((*pb.TokenUsage).GetCompletionTokens)
	lacksSteps := c.AddsSteps() && recorded.TotalTokens(response) == given.GetTotalTokens()
	if hasOtherCounts || lacksSteps || !dedup.CompletesTokens(given, kept) {
		names = append(names, "tokens")
	}
	if ms, ok := stored.Milliseconds(c.Start, c.End); ok && ms != response.GetResponse().GetMetadata().GetLatencyMs() {
		names = append(names, "latencies")
	}
	if c.Cost != nil && *c.Cost != stored.Call(response).GetCost() {
		names = append(names, "costs")
	}
	return names
}

// withoutStated returns a call without the values that would replace those of its stored response.
func withoutStated(c *request.Prepared, response *pb.Node) *request.Prepared {
	rest := *c
	rest.Call = new(*c.Call)
	rest.Start = time.Time{}
	rest.End = time.Time{}
	kept := recorded.TopLevelTokens(response.GetResponse())
	completes := recorded.IsFromChat(response) && dedup.CompletesTokens(request.TokenUsage(c.Usage), kept)
	if !stored.Unstated(response, recorded.UsageField) && !completes {
		rest.Usage = nil
	}
	return &rest
}

// withoutSteps returns a call with only its top-level counts.
func withoutSteps(c *request.Prepared) *request.Prepared {
	rest := *c
	rest.Call = new(*c.Call)
	rest.Steps = nil
	return &rest
}

// refreshes reports whether an output should replace the copy of it that came from a resent history, which may be
// trimmed or lack parts. The copy stays if it was changed, or has reasoning that the output lacks.
func refreshes(n *pb.Node, output message.Message) bool {
	return len(n.Recording.Changed) == 0 && (!n.Recording.HasReasoning || output.Has(message.Reasoning))
}

// takeOver turns a response that was inferred from a history into the response of its call. If half of the call was
// reported before, the data of that response (half) is moved over, and half is deleted.
func (w *callWriter) takeOver(inferred, half *pb.Node) *pb.Node {
	inferred.Recording.Inferred = false
	inferred.Recording.Keys = nil
	recorded.MarkStated(inferred, recorded.TimeField)
	dedup.SetToolsInferred(w.draft, inferred, false)
	if half != nil {
		to, from := inferred.GetResponse(), half.GetResponse()
		to.Timestamp = cmp.Or(from.Timestamp, to.Timestamp)
		to.TokenUsage = from.TokenUsage
		to.Metadata = from.Metadata
		inferred.Recording.Unstated = half.Recording.Unstated
		inferred.Recording.Keys = half.Recording.Keys
		inferred.Recording.Outcome = half.Recording.Outcome
		noteReplaced(inferred, half)
		toolcalls.CarryExecutions(w.draft, inferred, half)
		w.draft.Delete(half.Id)
	}
	return inferred
}

// arrivalOf returns the arrival time of a call that takes over an inferred response. The response's node is older than
// the call's report. half is nil unless a part of the call was reported before.
func (w *callWriter) arrivalOf(half *pb.Node) *timestamppb.Timestamp {
	return cmp.Or(stored.ArrivedAt(half), timestamppb.New(w.draft.Snap.Now))
}

// noteReplaced records in n the id of the response whose tokens n has taken over, so that event consumers can count
// them once.
func noteReplaced(n, replaced *pb.Node) {
	const key = "replaces_response_id" // package registry reads it
	if recorded.TotalTokens(replaced) > 0 {
		recorded.AddCustom(n, map[string]string{key: cmp.Or(replaced.GetResponse().GetMetadata().GetCustom()[key], replaced.Id)})
	}
}

// identify gives a response the ids and lookup keys of a report.
func (w *callWriter) identify(n *pb.Node, c *request.Prepared) {
	modelCall := n.Recording.Call
	modelCall.CallId = cmp.Or(modelCall.CallId, c.CallID)
	modelCall.Service = cmp.Or(modelCall.Service, c.Service)
	if modelCall.TraceId == "" {
		modelCall.TraceId, modelCall.SpanId = c.TraceID, c.SpanID
	}
	exact, byID := dedup.IdentityKeys(w.draft, c)
	stored.AddKey(n, exact)
	stored.AddKey(n, byID)
	stored.AddKey(n, dedup.RequestKey(c))
	if c.ParentSpanID != "" {
		stored.AddKey(n, dedup.ChildKey(c, c.ParentSpanID))
	}
	if c.TraceID != "" {
		stored.AddKey(n, recorded.TraceKey(c.TraceID))
	}
	if c.Keyless() && len(c.Turns) > 0 && modelCall.OutputDigest != nil {
		whole := *c
		whole.OutputDigest = modelCall.OutputDigest
		stored.AddKey(n, request.HistoryKey(w.draft, &whole, request.RecordedReply, len(c.Turns)))
	}
	if c.Reply != nil && c.Reply.AudioID() != "" {
		w.identifyAudio(n, c, c.Reply.AudioID())
	}
	w.storeSettings(modelCall, c.Call)
}

// identifyAudio adds the keys by which a history that has only the id of a spoken reply finds its response and session.
func (w *callWriter) identifyAudio(n *pb.Node, c *request.Prepared, audioID string) {
	stored.AddKey(n, recorded.AudioKey(audioID))
	if c.Keyless() && len(c.Turns) > 0 {
		referred := *c
		referred.OutputDigest = w.draft.Digests().Message(message.AudioReference(audioID))
		stored.AddKey(n, request.HistoryKey(w.draft, &referred, request.RecordedReply, len(c.Turns)))
	}
}

// putResponse adds a report to a response, and plans the write if the response changes. If a plugin refuses, the call is
// still counted, without the text that this report adds.
func (w *callWriter) putResponse(n *pb.Node, c *request.Prepared, withOutput bool) {
	before := w.draft.Nodes[n.Id]
	outcome := c.Outcome()
	wasPresumedAbandoned := isPresumedAbandoned(n)
	describeResponse(n, c, outcome)
	if wasPresumedAbandoned && outcome == stored.Succeeded && showsReply(n) {
		n.Recording.Outcome = ""
	}
	w.describeCall(n.Recording.Call, c)
	isMarked := c.Metadata[stored.RoleMetadata] == stored.ApplicationRole || stored.HasApplicationMark(n)
	if isMarked {
		recorded.MarkAsApplications(n)
	}
	bare := proto.CloneOf(n)
	labelled := w.labelCall(n.Recording.Call, c)
	recorded.AddCustom(n, c.Metadata)
	if c.Error != "" {
		key := stored.SentErrorMetadata
		if outcome == stored.Failed {
			key = stored.ErrorMetadata
		}
		recorded.AddCustom(n, map[string]string{key: truncate.Bytes(c.Error, recorded.MaxErrorBytes)})
	}
	if c.AddsSteps() && c.Choice == 0 {
		recorded.AddCustom(n, recorded.TopLevelMetadata(request.TokenUsage(c.Usage)))
	}
	if c.Usage != nil && c.Choice == 0 && w.draft.HasLevel(txn.Level9) {
		recorded.AddCustom(n, recorded.PricingMetadata(message.SearchInput(c.ToolInput, c.WebSearches, c.Tools), c.Steps))
	}
	if c.UsageProblem != "" && c.Choice == 0 {
		recorded.AddCustom(n, map[string]string{recorded.UsageWarningMetadata: truncate.Bytes(c.UsageProblem, recorded.MaxErrorBytes/8)})
	}
	var l *recorded.Layout
	field := "output"
	if withOutput {
		l = setReply(n, *c.Reply)
		field = request.Place(field, *c.Reply)
	}
	hasNewText := l != nil || labelled || !proto.Equal(n.GetResponse(), before.GetResponse())
	if hasNewText && !w.plugins.Node(n, l, field) {
		n.NodeData = bare.NodeData
		n.Recording = bare.Recording
		l = nil
		losesOutput := withOutput && !before.GetRecording().GetInferred()
		n.Recording.Refused = n.Recording.Refused || losesOutput
	}
	if isMarked { // a plugin can neither mask nor remove the mark
		recorded.MarkAsApplications(n)
	}
	n.Recording.Call.Labels = recorded.LabelsOf(n.Recording.Call.Labels).Or(recorded.Labels{}).Stored() // masked tags may be equal
	gainsAnswer := withOutput || before.GetRecording().GetInferred()
	if gainsAnswer && !c.Aside && len(n.Recording.Keys) > 0 { // readers take the first key for the identity of the call
		w.addAnswerKey(n)
	}
	if l != nil || !proto.Equal(n.GetResponse(), before.GetResponse()) || !proto.Equal(n.Recording, before.GetRecording()) {
		w.draft.Put(n, l.Encode())
	}
}

// describeResponse fills in the fields of a response that no earlier report stated, and raises its token counts.
func describeResponse(n *pb.Node, c *request.Prepared, outcome string) {
	r := n.GetResponse()
	metadata := r.Metadata
	if c.Model != "" && recorded.MarkStated(n, recorded.ModelField) {
		metadata.Model = c.Model
	}
	reason := ""
	if c.Reply != nil {
		reason = c.Reply.FinishReason
	}
	if c.Choice == 0 {
		reason = cmp.Or(message.NormalizeFinishReason(c.FinishReason), reason)
	}
	reason = setCallOutcome(n, outcome, reason)
	if reason != "" && recorded.MarkStated(n, recorded.FinishField) {
		metadata.FinishReason = truncate.Bytes(reason, graph.MaxNameBytes)
	}
	if slices.Contains(n.Recording.Unstated, recorded.LatencyField) {
		r.Timestamp = cmp.Or(stored.Timestamp(c.End, c.Start), r.Timestamp)
	}
	if ms, ok := stored.Milliseconds(c.Start, c.End); ok && recorded.MarkStated(n, recorded.LatencyField) {
		metadata.LatencyMs = ms
	}
	if u, t := c.Steps.Raise(c.Usage), r.TokenUsage; u != nil && c.Choice == 0 {
		recorded.MarkStated(n, recorded.UsageField)
		t.PromptTokens = max(t.PromptTokens, u.Prompt)
		t.CompletionTokens = max(t.CompletionTokens, u.Completion)
		t.CachedTokens = max(t.CachedTokens, u.Cached)
		t.CacheCreationTokens = max(t.CacheCreationTokens, u.CacheCreation)
		t.ReasoningTokens = max(t.ReasoningTokens, u.Reasoning)
		t.TotalTokens = max(t.TotalTokens, t.PromptTokens+t.CompletionTokens)
	}
	if total := c.Chat.GetTotalTokens(); total > r.TokenUsage.TotalTokens && recorded.IsFromChat(n) {
		recorded.MarkStated(n, recorded.UsageField)
		r.TokenUsage.TotalTokens = total
	}
}

// setReply sets the content of a response, and returns the message's layout.
func setReply(n *pb.Node, m message.Message) *recorded.Layout {
	n.GetResponse().Content = m.Words()
	recorded.AddFileNames(n, m)
	n.Recording.HasReasoning = m.Has(message.Reasoning)
	stored.DropAttachment(n, stored.ContentField)
	if m.Name != "" {
		recorded.AddCustom(n, map[string]string{stored.NameMetadata: m.Name})
	}
	return recorded.LayoutOf(m)
}

// addReport gives the first response of a call its report.
func (w *callWriter) addReport(n *pb.Node) {
	if w.report.Redundant != nil {
		w.absorb(n, w.report.Redundant)
	}
	w.report.AddTo(n)
}

// absorb deletes a redundant response, and moves to n the data that n lacks.
func (w *callWriter) absorb(n, redundant *pb.Node) {
	to, from := n.Recording.Call, redundant.Recording.Call
	to.Labels = recorded.LabelsOf(to.Labels).Or(recorded.LabelsOf(from.Labels)).Stored()
	to.Host = message.Host(to.Host, from.Host)
	to.Service = cmp.Or(to.Service, from.Service)
	to.Cost = cmp.Or(to.Cost, from.Cost)
	to.WebSearches = max(to.WebSearches, from.WebSearches)
	to.Media = message.HighestMedia(to.Media, from.Media)
	to.RequestedModel = cmp.Or(to.RequestedModel, from.RequestedModel)
	if to.ToolsEntryId == "" {
		to.ToolsEntryId = from.ToolsEntryId
		to.ToolsOrder = from.ToolsOrder
	}
	if to.ParametersEntryId == "" {
		to.ParametersEntryId = from.ParametersEntryId
		to.ParametersOrder = from.ParametersOrder
	}
	for _, key := range redundant.Recording.Keys {
		stored.AddKey(n, key)
	}
	if to.PromptName == "" {
		to.PromptName = from.PromptName
		to.PromptVersion = from.PromptVersion
	}
	if recorded.TotalTokens(redundant) > 0 && recorded.MarkStated(n, recorded.UsageField) {
		n.GetResponse().TokenUsage = proto.CloneOf(redundant.GetResponse().TokenUsage)
		noteReplaced(n, redundant)
	}
	if stepsID(n) != "" && stepsID(redundant) != "" {
		w.deleteSteps(redundant)
	}
	recorded.AddCustom(n, redundant.GetResponse().Metadata.Custom)
	toolcalls.CarryExecutions(w.draft, n, redundant)
	w.draft.Delete(redundant.Id)
}

// describeCall adds the fields that no earlier report of a call had, except its texts.
func (w *callWriter) describeCall(modelCall *pb.ModelCall, c *request.Prepared) {
	if start := stored.Timestamp(c.Start); start != nil && (modelCall.StartTime == nil || c.Start.Before(modelCall.StartTime.AsTime())) {
		modelCall.StartTime = start
	}
	if len(modelCall.Documents) == 0 {
		modelCall.Documents = storeDocuments(w.draft, w.session, w.notes, c.Documents, stored.FirstTime(c.Start, c.End, w.draft.Snap.Now))
	}
	if c.Choice > 0 {
		return
	}
	if modelCall.TimeToFirstTokenMs == nil && c.FirstToken > 0 {
		modelCall.TimeToFirstTokenMs = new(c.FirstToken.Milliseconds())
	}
	modelCall.Cost = cmp.Or(modelCall.Cost, c.Cost)
	tier, hasUncountedAudio := recorded.CutAudioMark(modelCall.ServiceTier)
	modelCall.ServiceTier = cmp.Or(tier, c.ServiceTier)
	modelCall.Host = message.Host(modelCall.Host, c.Host)
	modelCall.HourCacheTokens = max(modelCall.HourCacheTokens, c.HourWrites)
	modelCall.WebSearches = max(modelCall.WebSearches, message.BilledSearches(c.Model, c.WebSearches, c.Reply, c.Usage))
	media := c.BilledMedia()
	if w.draft.HasLevel(txn.Level9) {
		modelCall.Media = message.HighestMedia(modelCall.Media, media)
	} else if media.GetHasAudio() || media.GetAudioInputTokens()+media.GetAudioOutputTokens() > 0 {
		hasUncountedAudio = true
	}
	if hasUncountedAudio && modelCall.Media == nil {
		modelCall.ServiceTier += recorded.AudioMark
	}
}

// labelCall adds the labels, the managed prompt and the requested model of a report, and reports whether plugins must
// see the response again.
func (w *callWriter) labelCall(modelCall *pb.ModelCall, c *request.Prepared) bool {
	name, version := promptOf(w.draft, c)
	before := modelCall.Labels
	named := modelCall.PromptName == "" && name != ""
	modelCall.Labels = recorded.LabelsOf(before).Or(c.Labels).Stored()
	if named {
		modelCall.PromptName = name
		modelCall.PromptVersion = version
	}
	isAlias := c.RequestedModel != "" && c.RequestedModel != c.Model
	// The usage index removes the date from a name that is not known to be the requested one.
	isPinned := modelCall.ServiceIndexed && message.WithoutDate(c.RequestedModel) != c.RequestedModel
	needsRequestedModel := isAlias || isPinned
	if needsRequestedModel && modelCall.RequestedModel == "" {
		modelCall.RequestedModel = truncate.Bytes(c.RequestedModel, graph.MaxNameBytes)
		return true
	}
	return named || !proto.Equal(before, modelCall.Labels)
}
