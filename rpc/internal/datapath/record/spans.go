package record

// This file keeps spans. A span is a hidden member of a session: the session of its call, of its session key, or else
// of its trace.

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// planSpan plans a span. The result has no node if the span is not an AI span and its trace has no session yet.
func planSpan(d *txn.Draft, s *request.Span, result *Result) error {
	c := scopeOfSpan(d, s)
	known := d.Newest(recorded.SpanKey(s.TraceId, s.SpanId))
	if s.Move {
		result.Merge = moveSpan(d, known, c)
		return nameUserOfSpan(d, known, c, result)
	}
	v := request.Validator{}
	v.Text("session_key", s.SessionKey, recorded.MaxSessionKeyBytes)
	if v.Err != nil {
		return v.Err
	}
	loose := routing.Loose(d, c)
	if err := result.checkErased(d, c); err != nil {
		namesOwner := s.SessionKey != "" || s.User != ""
		if loose != nil && namesOwner {
			result.erasedSessionID = loose.ID
		}
		return err
	}
	if s.Update != nil {
		if err := checkErasedUpdate(d, s.TraceId, s.SpanId, c.Start); err != nil {
			return err
		}
	}
	notes := &result.Notes
	if known != nil && s.SessionKey == "" && len(s.SessionMetadata) > 0 { // a repeat; its trace may have a newer session
		result.SessionID = known.SessionId
		result.NodeID = known.Id
		session := d.Session(known.SessionId)
		if session == nil {
			return d.Err
		}
		return routing.Annotate(d, session, notes, c, false)
	}
	session, err := routing.Span(d, notes, s, c, loose)
	if err != nil {
		return err
	}
	updates := s.Update != nil && known != nil
	if session == nil && !updates {
		return nil
	}
	if !s.SeveralUsers || !routing.MayBeOtherUsers(d, loose, session) {
		result.Merge = routing.MergeOfLoose(d, loose, session)
	}
	if known == nil {
		known = putSpan(d, session, notes, s)
		countSpan(d, s, known)
		routing.ShareSubjects(d, known.SessionId)
	}
	result.SessionID = known.SessionId
	result.NodeID = known.Id
	if !updates {
		return nil
	}
	warnIfTraceInOtherSession(d, notes, known, s, c)
	return updateSpan(d, notes, known, s)
}

// scopeOfSpan returns a call without messages that is routed as a span is.
func scopeOfSpan(d *txn.Draft, s *request.Span) *request.Prepared {
	c := &request.Call{
		SessionKey:      s.SessionKey,
		SessionMetadata: s.SessionMetadata,
		BodyUser:        s.BodyUser,
		TraceID:         s.TraceId,
		Start:           stored.TimeOrZero(s.StartTime),
		End:             stored.TimeOrZero(s.EndTime),
		SeveralUsers:    s.SeveralUsers && s.User+s.SessionKey != "",
	}
	if s.User != "" && (!s.Unattributed || s.SeveralUsers) {
		c.SessionMetadata = map[string]string{recorded.UserMetadata: s.User}
	}
	if s.Private {
		c.SessionMetadata = stored.WithPrivateMark(c.SessionMetadata)
	}
	return &request.Prepared{Call: c, SessionKeys: d.Digests().SessionKeys(s.SessionKey)}
}

// putSpan plans a new span in the session.
func putSpan(d *txn.Draft, session *txn.Session, notes *request.Notes, s *request.Span) *pb.Node {
	n := newSpan(d, session, notes, s)
	if s.Update != nil {
		s.Update.Stamp(n.Recording.Span)
	}
	n.Recording.Keys = recorded.SpanKeys(n.Recording.Span)
	hasBothTimes := s.StartTime != nil && s.EndTime != nil
	if s.Update == nil || hasBothTimes { // otherwise another update is likely
		shareText(d, n)
	}
	d.Put(n, "")
	return n
}

// newSpan returns the node of a span, and plans its documents. If a plugin refuses one text, the span keeps no texts.
func newSpan(d *txn.Draft, session *txn.Session, notes *request.Notes, s *request.Span) *pb.Node {
	n := txn.NewNode(session.ID, stored.SpanType)
	n.Recording.Span = proto.CloneOf(s.StoredSpan)
	screening.HideMaskedScope(d, session, n.Recording.Span, s)
	plugins := screening.For(d, notes)
	if !plugins.Files(n) || !plugins.Node(n, nil, "span") {
		n.Recording.Span = withoutTexts(s.StoredSpan)
	}
	n.Recording.Span.Service = new(s.Sender.Service)
	n.Recording.Span.TraceEvent = s.SpanId == stored.LangfuseRootPrefix+s.TraceId
	if erased.IsLateRoot(d, s) {
		n.Recording.Span = cleared(n.Recording.Span)
		return n
	}
	kept := n.Recording.Span
	dedup.DiscountSpanIfArchived(d, n)
	screening.HideNestedScope(d, session, kept, s)
	kept.Documents = storeDocuments(d, session, notes, s.Documents, stored.FirstTime(stored.TimeOrZero(s.EndTime), d.Snap.Now))
	if len(notes.Refused) > 0 {
		kept.Warnings = append(kept.Warnings, &pb.Warning{Reason: "refused", Message: "a plugin refused a text of the span or of its documents"})
	}
	if dedup.RepeatsNested(d, kept) {
		kept.TokenUsage = nil
	}
	return n
}

func withoutTexts(s *pb.StoredSpan) *pb.StoredSpan {
	return &pb.StoredSpan{
		TraceId: s.TraceId, SpanId: s.SpanId, ParentSpanId: s.ParentSpanId, ScopeSpanId: s.ScopeSpanId, Kind: s.Kind,
		StartTime: s.StartTime, EndTime: s.EndTime, Failed: s.Failed, TokenUsage: s.TokenUsage, NoContent: s.NoContent,
		StatedUsage: s.StatedUsage, Service: s.Service, Outcome: s.Outcome, SentStatus: s.SentStatus, TimedOut: s.TimedOut,
		TraceEvent: s.TraceEvent,
	}
}

// moveSpan moves a span to the session of a key. In a trace with several conversations, a span may arrive before the
// ancestor that identifies its conversation. It must then move, so that the erasure of a user finds the user's texts.
func moveSpan(d *txn.Draft, old *pb.Node, c *request.Prepared) (merge *routing.Merge) {
	from := d.Session(old.GetSessionId())
	if routing.HasSessionKey(d, from, c) || !from.Rearrangeable() {
		return nil
	}
	to, refusal := routing.RollOver(d, routing.OfKey(d, c), c, from)
	if refusal != nil || to == nil || !to.Active {
		return nil
	}
	// A concurrent request may have stored the span before it saw the key. No later span would find the emptied session.
	if routing.IsLoose(d, from) {
		merge = routing.MergeOfLoose(d, from, to)
	}
	transferSpan(d, to, old, old)
	return merge
}

// nameUserOfSpan gives the session of a kept span, which may be nil, the user of a late ancestor, unless it has one.
func nameUserOfSpan(d *txn.Draft, span *pb.Node, c *request.Prepared, result *Result) error {
	session := d.Session(span.GetSessionId())
	if !c.NamesUser() || !routing.HasSessionKey(d, session, c) || d.HasNamedUser(session.ID) {
		return nil
	}
	return routing.Annotate(d, session, &result.Notes, c, false)
}

// transferSpan stores a version of a span in the session, and deletes the old one with its documents.
func transferSpan(d *txn.Draft, session *txn.Session, old, version *pb.Node) {
	whole := proto.CloneOf(version)
	_, _ = d.SpanTexts().Unshare(whole) // the draft keeps the error
	n := txn.NewNode(session.ID, stored.SpanType)
	n.Recording = whole.Recording
	for _, use := range n.Recording.Span.Documents {
		use.NodeId = copyDocument(d, session, d.Node(use.NodeId))
	}
	n.Recording.Keys = recorded.SpanKeys(n.Recording.Span)
	shareText(d, n)
	d.Put(n, "")
	detachSharers(d, old)
	d.Delete(old.Id)
	deleteUnusedDocuments(d, d.Session(old.SessionId), stored.Span(old).Documents)
}
