package record

// This file merges partial updates into a kept span and its call. The span has the time at which each field was last
// set, so the latest value wins in whatever order the updates arrive.

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func keptSpan(d *txn.Draft, traceID, spanID string) *pb.StoredSpan {
	return stored.Span(d.Newest(recorded.SpanKey(traceID, spanID)))
}

// ErrInputKept refuses an update that replaces an input which [RetractInputs] has not removed.
var ErrInputKept = fmt.Errorf("an input cannot be replaced in a session that is closed, held or has over %d responses",
	maxRetractResponses)

func errNotUpdated(why string) error {
	return &graph.Error{Kind: graph.Precondition, Message: "the update was not stored: " + why}
}

// checkErasedUpdate refuses an update of a span that may have been erased while it ran. The update's end time cannot
// show that, so an update without a start time or a stored span is checked as undated.
func checkErasedUpdate(d *txn.Draft, traceID, spanID string, start time.Time) error {
	if !start.IsZero() || keptSpan(d, traceID, spanID) != nil {
		return nil
	}
	return erased.CheckTrace(d, traceID, start)
}

// completeUpdate returns a call with the times that other updates set, and without the values that later ones replaced.
func completeUpdate(d *txn.Draft, reported *request.Call) (*request.Call, error) {
	c := *reported
	u := reported.Update
	kept := keptSpan(d, reported.TraceID, reported.SpanID)
	if !u.Wins(kept, request.UpdatedStart) {
		c.Start = stored.TimeOrZero(kept.GetStartTime())
	}
	if !u.Wins(kept, request.UpdatedEnd) {
		c.End = stored.TimeOrZero(kept.GetEndTime())
	}
	if c.End.Before(c.Start) {
		c.End = time.Time{}
	}
	firstToken := cmp.Or(u.FirstToken, kept.GetAttributes()[recorded.ObservationPrefix+"completion_start_time"])
	if at, err := time.Parse(time.RFC3339Nano, firstToken); err == nil && !c.Start.IsZero() {
		c.FirstToken = max(0, at.Sub(c.Start))
	}
	if kept.GetFieldTimes()[request.FieldID(recorded.ObservationPrefix+"usage_details")] > u.Times[recorded.ObservationPrefix+"usage_details"] {
		c.Usage = nil
	}
	if !u.Wins(kept, recorded.ObservationPrefix+"level") {
		c.Error = ""
		c.SpanOutcome = ""
	}
	// An embedding is recognized only by the part with its model, and a span that an alias excludes by the part with its name.
	c.Amendment = kept.GetKind() == "embedding" || kept.GetKind() == "reranker" || kept.GetKind() == "chain"
	response := d.Newest(recorded.ChoiceKey(c.TraceID, c.SpanID, 0))
	root := d.Newest(recorded.SpanKey(c.TraceID, u.RootID))
	mayFollowRoot := response == nil && root != nil && c.SessionKey == ""
	switch {
	case response != nil && replacesInput(d, &c, response.GetRecording().GetCall()):
		return nil, ErrInputKept
	case response != nil && d.IsKeyed(response.SessionId):
		c.SessionKey = ""
	case mayFollowRoot && d.IsKeyed(root.SessionId): // the key waits only for an hour
		c.SessionID = root.SessionId
	}
	return &c, checkErasedUpdate(d, c.TraceID, c.SpanID, c.Start)
}

// replacesInput reports whether a call has an input that should replace the recorded one.
func replacesInput(d *txn.Draft, c *request.Call, modelCall *pb.ModelCall) bool {
	n := recorded.ContextLength(modelCall)
	if n == 0 || c.Update == nil {
		return 0 < n && n < len(c.Input)
	}
	return modelCall.SpanId == c.SpanID &&
		c.Update.Wins(keptSpan(d, c.TraceID, c.SpanID), recorded.ObservationPrefix+"input") &&
		dedup.Differ(modelCall.InputDigest, request.Prepare(d, c).InputDigest)
}

// clearUpdated removes from a response the values that an update replaces, so that the update completes it like any report.
func clearUpdated(d *txn.Draft, n *pb.Node, c *request.Prepared) {
	kept := keptSpan(d, c.TraceID, c.SpanID)
	r := n.GetResponse()
	modelCall := n.Recording.Call
	wins := func(name string) bool { return c.Update.Wins(kept, recorded.ObservationPrefix+name) }
	unstate := func(field string) {
		recorded.MarkStated(n, field)
		n.Recording.Unstated = append(n.Recording.Unstated, field)
	}
	if !c.Start.IsZero() {
		unstate(recorded.LatencyField)
		modelCall.StartTime = nil
	}
	if wins("model.name") {
		unstate(recorded.ModelField)
	}
	if wins("usage_details") && c.Usage != nil {
		r.TokenUsage = &pb.TokenUsage{}
		modelCall.HourCacheTokens = 0
		modelCall.Media = nil
	}
	if wins("cost_details") {
		modelCall.Cost = nil
	}
	if wins("model.parameters") {
		modelCall.ParametersEntryId = ""
	}
	if wins("prompt.name") {
		modelCall.PromptName = ""
	}
	if wins("level") && (modelCall.Failed || n.Recording.Outcome != "") {
		unstate(recorded.FinishField)
		modelCall.Failed = false
		n.Recording.Outcome = ""
		delete(r.Metadata.Custom, stored.SentErrorMetadata)
		r.Metadata.FinishReason = defaultFinish
		delete(r.Metadata.Custom, stored.ErrorMetadata)
	}
	maps.DeleteFunc(r.Metadata.Custom, func(key, _ string) bool { return c.Metadata[key] != "" && wins("metadata."+key) })
	if wins("output") && dedup.Differ(modelCall.OutputDigest, c.OutputDigest) {
		clearOutput(d, n)
		recorded.MarkChanged(n, stored.ContentField) // a later call may have seen the earlier text
	}
}

// clearOutput makes a response take another output, and plans the deletion of its invocations.
func clearOutput(d *txn.Draft, n *pb.Node) {
	for _, id := range n.Recording.ToolInvocationIds {
		if d.Node(id) != nil {
			d.Delete(id)
		}
	}
	n.Recording.Call.OutputDigest = nil
	n.Recording.ToolInvocationIds = nil
	n.Recording.Refused = false
	stored.DropAttachment(n, stored.PartsField)
}

// Limits of a span after its updates.
const (
	maxUpdatedBytes  = 950_000
	maxUpdatedFields = 10_000
)

// updateSpan merges an update into a kept span, which then shares no text.
func updateSpan(d *txn.Draft, notes *request.Notes, old *pb.Node, s *request.Span) error {
	session := d.Session(old.SessionId)
	if session == nil {
		return nil
	}
	whole := proto.CloneOf(old)
	_, _ = d.SpanTexts().Unshare(whole) // the draft keeps the error
	kept := proto.CloneOf(stored.Span(whole))
	s.Update.Merge(kept, stored.Span(newSpan(d, session, notes, s)))
	n := d.Edit(whole)
	switch {
	case proto.Equal(kept, stored.Span(whole)):
		return nil
	case n == nil:
		return errNotUpdated("the session is under a legal hold")
	case graph.EncodedSize(kept) > maxUpdatedBytes || len(kept.FieldTimes) > maxUpdatedFields:
		return errNotUpdated(fmt.Sprintf("the span would exceed %d bytes or %d fields", maxUpdatedBytes, maxUpdatedFields))
	}
	warnIfRelabelled(d, notes, stored.Span(whole), kept)
	detachSharers(d, old)
	n.Recording.Span = kept
	n.Recording.Keys = recorded.SpanKeys(kept)
	d.Put(n, "")
	d.ForgetSpanTexts()
	return nil
}

// warnIfTraceInOtherSession warns if an update gives the root of a trace a second session key.
func warnIfTraceInOtherSession(d *txn.Draft, notes *request.Notes, kept *pb.Node, s *request.Span, c *request.Prepared) {
	id := kept.SessionId
	setsKeyOfTrace := s.SpanId == s.Update.RootID && s.SessionKey != ""
	if setsKeyOfTrace && d.IsKeyed(id) && !routing.HasSessionKey(d, d.Session(id), c) {
		notes.Warn(recorded.OtherSessionReason, "the trace has another session key, and its stored calls stay in session "+id)
	}
}

// warnIfRelabelled warns if an update changes the environment or release of a span, and a call keeps another. For a span
// without a call of its own, it reads only the newest call of the trace.
func warnIfRelabelled(d *txn.Draft, notes *request.Notes, before, after *pb.StoredSpan) {
	check := func(name string, label func(*pb.Labels) string) {
		if label(before.Labels) == label(after.Labels) {
			return
		}
		response := d.Newest(recorded.ChoiceKey(after.TraceId, after.SpanId, 0))
		if response == nil && label(before.Labels) != "" {
			response = d.Newest(recorded.TraceKey(after.TraceId))
		}
		if kept := label(stored.Call(response).GetLabels()); kept != "" && kept != label(after.Labels) {
			notes.Warn(recorded.OtherLabelReason, "the update changed the "+name+" of the span, but stored calls keep their first")
		}
	}
	check("environment", (*pb.Labels).GetEnvironment)
	check("release", (*pb.Labels).GetRelease)
}
