package record

// This file merges partial updates into a kept span and its call. The span has the time at which each field was last
// set, so the latest value wins in whatever order the updates arrive.

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// An Update marks a call or a span that sets only some fields.
type Update struct {
	// Times has the time of each field that it sets, in Unix nanoseconds. An attribute is the field of its name.
	Times map[string]int64
	// RootID is the span that stands for the trace.
	RootID string
	// FirstToken is the time of the first token in RFC 3339, or empty.
	FirstToken string
	// InputTokens are those of its call, for a span that an earlier update showed to be an embedding.
	InputTokens int64
}

// The fields of an [Update] that are no attributes.
const (
	UpdatedName   = "name"
	UpdatedParent = "parent"
	UpdatedStart  = "start"
	UpdatedEnd    = "end"
)

func fieldID(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

// wins reports whether the update sets a field that no later update has set in a span, which may be nil.
func (u *Update) wins(kept *pb.StoredSpan, field string) bool {
	at, sets := u.Times[field]
	last, isSet := kept.GetFieldTimes()[fieldID(field)]
	return sets && (!isSet || at >= last)
}

// stamp records the times of the fields that the update has set.
func (u *Update) stamp(kept *pb.StoredSpan) {
	if kept.FieldTimes == nil {
		kept.FieldTimes = map[uint32]int64{}
	}
	for field, at := range u.Times {
		// The checksum of a metadata key that a plugin masked could reveal it.
		if _, has := kept.Attributes[field]; u.wins(kept, field) && (has || !strings.Contains(field, ".metadata.")) {
			kept.FieldTimes[fieldID(field)] = at
		}
	}
}

func (p *planner) keptSpan(traceID, spanID string) *pb.StoredSpan {
	return stored.Span(p.newest(recorded.SpanKey(traceID, spanID)))
}

// ErrInputKept refuses an update that replaces an input which [RetractInputs] has not removed.
var ErrInputKept = fmt.Errorf("an input cannot be replaced in a session that is closed, held or has over %d responses",
	maxRetractResponses)

func errNotUpdated(why string) error {
	return &graph.Error{Kind: graph.Precondition, Message: "the update was not stored: " + why}
}

// checkErasedUpdate refuses an update of a span that may have been erased while it ran. Its end does not show that.
func (p *planner) checkErasedUpdate(traceID, spanID string, start time.Time) error {
	if !start.IsZero() || p.keptSpan(traceID, spanID) != nil {
		return nil
	}
	return p.checkErasedTrace(traceID, start)
}

// completeUpdate returns a call with the times that other updates set, and without the values that later ones replaced.
func (p *planner) completeUpdate(reported *Call) (*Call, error) {
	c, u, kept := *reported, reported.Update, p.keptSpan(reported.TraceID, reported.SpanID)
	if !u.wins(kept, UpdatedStart) {
		c.Start = stored.TimeOrZero(kept.GetStartTime())
	}
	if !u.wins(kept, UpdatedEnd) {
		c.End = stored.TimeOrZero(kept.GetEndTime())
	}
	if c.End.Before(c.Start) {
		c.End = time.Time{}
	}
	firstToken := cmp.Or(u.FirstToken, kept.GetAttributes()[recorded.ObservationPrefix+"completion_start_time"])
	if at, err := time.Parse(time.RFC3339Nano, firstToken); err == nil && !c.Start.IsZero() {
		c.FirstToken = max(0, at.Sub(c.Start))
	}
	if kept.GetFieldTimes()[fieldID(recorded.ObservationPrefix+"usage_details")] > u.Times[recorded.ObservationPrefix+"usage_details"] {
		c.Usage = nil
	}
	if !u.wins(kept, recorded.ObservationPrefix+"level") {
		c.Error = ""
	}
	// An embedding is recognized only by the part with its model.
	c.Amendment = kept.GetKind() == "embedding" || kept.GetKind() == "reranker"
	response, root := p.newest(recorded.ChoiceKey(c.TraceID, c.SpanID, 0)), p.newest(recorded.SpanKey(c.TraceID, u.RootID))
	switch {
	case response != nil && p.replacesInput(&c, response.GetRecording().GetCall()):
		return nil, ErrInputKept
	case response != nil && p.isKeyed(response.SessionId):
		c.SessionKey = ""
	case response == nil && root != nil && c.SessionKey == "" && p.isKeyed(root.SessionId): // the key waits only for an hour
		c.SessionID = root.SessionId
	}
	return &c, p.checkErasedUpdate(c.TraceID, c.SpanID, c.Start)
}

// replacesInput reports whether a call has an input that should replace the recorded one.
func (p *planner) replacesInput(c *Call, modelCall *pb.ModelCall) bool {
	n := recorded.ContextLength(modelCall)
	if n == 0 || c.Update == nil {
		return 0 < n && n < len(c.Input)
	}
	return modelCall.SpanId == c.SpanID &&
		c.Update.wins(p.keptSpan(c.TraceID, c.SpanID), recorded.ObservationPrefix+"input") && differ(modelCall.InputDigest, p.prepare(c).inputDigest)
}

// clearUpdated removes from a response the values that an update replaces, so that the update completes it like any report.
func (p *planner) clearUpdated(n *pb.Node, c *call) {
	kept, r, modelCall := p.keptSpan(c.TraceID, c.SpanID), n.GetResponse(), n.Recording.Call
	wins := func(name string) bool { return c.Update.wins(kept, recorded.ObservationPrefix+name) }
	unstate := func(field string) {
		state(n, field)
		n.Recording.Unstated = append(n.Recording.Unstated, field)
	}
	if !c.Start.IsZero() {
		unstate(latencyField)
		modelCall.StartTime = nil
	}
	if wins("model.name") {
		unstate(modelField)
	}
	if wins("usage_details") && c.Usage != nil {
		r.TokenUsage = &pb.TokenUsage{}
		modelCall.HourCacheTokens = 0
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
	if wins("level") && modelCall.Failed {
		unstate(finishField)
		modelCall.Failed, r.Metadata.FinishReason = false, defaultFinish
		delete(r.Metadata.Custom, stored.ErrorMetadata)
	}
	maps.DeleteFunc(r.Metadata.Custom, func(key, _ string) bool { return c.Metadata[key] != "" && wins("metadata."+key) })
	if wins("output") && differ(modelCall.OutputDigest, c.outputDigest) {
		for _, id := range n.Recording.ToolInvocationIds {
			if p.Node(id) != nil {
				p.delete(id)
			}
		}
		modelCall.OutputDigest, n.Recording.ToolInvocationIds, n.Recording.Refused = nil, nil, false
		stored.DropAttachment(n, stored.PartsField)
		markChanged(n, stored.ContentField) // a later call may have seen the earlier text
	}
}

// Limits of a span after its updates.
const (
	maxUpdatedBytes  = 950_000
	maxUpdatedFields = 10_000
)

// updateSpan merges an update into a kept span, which then shares no text.
func (p *planner) updateSpan(old *pb.Node, s *Span) error {
	p.current = p.session(old.SessionId)
	if p.current == nil {
		return nil
	}
	whole := proto.CloneOf(old)
	_, _ = p.spanTexts().Unshare(whole) // p keeps the error
	kept := proto.CloneOf(stored.Span(whole))
	s.Update.merge(kept, stored.Span(p.newSpan(s)))
	n := p.edit(whole)
	switch {
	case proto.Equal(kept, stored.Span(whole)):
		return nil
	case n == nil:
		return errNotUpdated("the session is under a legal hold")
	case proto.Size(kept) > maxUpdatedBytes || len(kept.FieldTimes) > maxUpdatedFields:
		return errNotUpdated(fmt.Sprintf("the span would exceed %d bytes or %d fields", maxUpdatedBytes, maxUpdatedFields))
	}
	p.warnIfRelabelled(stored.Span(whole), kept)
	p.detachSharers(old)
	n.Recording.Span, n.Recording.Keys = kept, recorded.SpanKeys(kept)
	p.put(n, "")
	p.spans = nil // it may hold the earlier text
	return nil
}

// warnIfTraceInOtherSession warns if an update gives the root of a trace a second session key.
func (p *planner) warnIfTraceInOtherSession(kept *pb.Node, s *Span, c *call) {
	id := kept.SessionId
	if s.SpanId == s.Update.RootID && s.SessionKey != "" && p.isKeyed(id) && !p.hasSessionKey(p.session(id), c) {
		p.warn(recorded.OtherSessionReason, "the trace has another session key, and its stored calls stay in session "+id)
	}
}

// warnIfRelabelled warns if an update changes the environment or release of a span, and a call keeps another. For a span
// without a call of its own, it reads only the newest call of the trace.
func (p *planner) warnIfRelabelled(before, after *pb.StoredSpan) {
	check := func(name string, label func(*pb.Labels) string) {
		if label(before.Labels) == label(after.Labels) {
			return
		}
		response := p.newest(recorded.ChoiceKey(after.TraceId, after.SpanId, 0))
		if response == nil && label(before.Labels) != "" {
			response = p.newest(recorded.TraceKey(after.TraceId))
		}
		if kept := label(stored.Call(response).GetLabels()); kept != "" && kept != label(after.Labels) {
			p.warn(recorded.OtherLabelReason, "the update changed the "+name+" of the span, but stored calls keep their first")
		}
	}
	check("environment", (*pb.Labels).GetEnvironment)
	check("release", (*pb.Labels).GetRelease)
}

// merge sets the fields of a kept span in which the update wins. sent is the update as plugins left it.
func (u *Update) merge(kept, sent *pb.StoredSpan) {
	labels := recorded.LabelsOf(kept.Labels).Or(recorded.LabelsOf(sent.Labels))
	for field, set := range map[string]func(){
		UpdatedName:                               func() { kept.Name, kept.Agent = sent.Name, sent.Agent },
		UpdatedParent:                             func() { kept.ParentSpanId = sent.ParentSpanId },
		UpdatedStart:                              func() { kept.StartTime = sent.StartTime },
		UpdatedEnd:                                func() { kept.EndTime = sent.EndTime },
		recorded.ObservationPrefix + "input":      func() { kept.Input, kept.InputForm = sent.Input, sent.InputForm },
		recorded.ObservationPrefix + "output":     func() { kept.Output, kept.OutputForm, kept.Documents = sent.Output, sent.OutputForm, sent.Documents },
		recorded.ObservationPrefix + "level":      func() { kept.Failed, kept.Error = sent.Failed, sent.Error },
		recorded.ObservationPrefix + "model.name": func() { kept.Model = sent.Model },
		"langfuse.environment":                    func() { labels.Environment = sent.Labels.GetEnvironment() },
		"langfuse.release":                        func() { labels.Release = sent.Labels.GetRelease() },
	} {
		if u.wins(kept, field) {
			set()
		}
	}
	if kept.Kind == "other" {
		kept.Kind = sent.Kind
	}
	if kept.TokenUsage != nil && u.wins(kept, recorded.ObservationPrefix+"usage_details") {
		kept.TokenUsage = cmp.Or(sent.TokenUsage, &pb.TokenUsage{PromptTokens: u.InputTokens, TotalTokens: u.InputTokens})
	}
	kept.Labels, kept.ScopeSpanId = labels.Stored(), cmp.Or(kept.ScopeSpanId, sent.ScopeSpanId)
	attributes := map[string]string{}
	maps.Copy(attributes, kept.Attributes)
	for key, value := range sent.Attributes {
		if _, unmasked := u.Times[key]; !unmasked || u.wins(kept, key) {
			attributes[key] = value
		}
	}
	kept.Attributes = attributes
	for _, w := range sent.Warnings {
		if !slices.ContainsFunc(kept.Warnings, func(other *pb.Warning) bool { return proto.Equal(w, other) }) {
			kept.Warnings = append(kept.Warnings, w)
		}
	}
	u.stamp(kept)
}
