package record

// This file keeps spans. A span is a hidden member of a session: that of its call, of its session key, or else of its trace.

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// A Span is a span to keep. It needs feature level 3.
type Span struct {
	// StoredSpan must fit into a node. Its documents are set when it is planned.
	*pb.StoredSpan
	Documents []*pb.Document
	// SessionKey and User are the span's own, or those of an ancestor.
	SessionKey, User string
	// SessionMetadata is added to the session of a span without a User.
	SessionMetadata map[string]string
	// Unattributed marks a span without a key in a trace that has one. It may belong to another conversation.
	Unattributed bool
	// SeveralUsers is as in [Call].
	SeveralUsers bool
	// OfCall marks the span of a call in the same batch. It is not kept if that is refused.
	OfCall bool
	// Move marks a span that is kept already and only names its ids. It moves to the session of its key.
	Move bool
	// Update, if not nil, merges the span into the one that is kept.
	Update *Update
	// Sender is whom an embedding or reranking call is counted for.
	Sender tally.Sender
}

// span plans a span. The result has no node if the span is no AI span and its trace has no session yet.
func (p *planner) span(s *Span) error {
	c := &call{Call: &Call{SessionKey: s.SessionKey, TraceID: s.TraceId, Start: stored.TimeOrZero(s.StartTime), End: stored.TimeOrZero(s.EndTime)}}
	c.sessionKeys, c.SessionMetadata = p.SessionKeys(s.SessionKey), s.SessionMetadata
	c.SeveralUsers = s.SeveralUsers && s.User != ""
	if s.User != "" && (!s.Unattributed || s.SeveralUsers) {
		c.SessionMetadata = map[string]string{recorded.UserMetadata: s.User}
	}
	known := p.newest(recorded.SpanKey(s.TraceId, s.SpanId))
	if s.Move {
		p.moveSpan(known, c)
		return nil
	}
	v := validator{}
	v.text("session_key", s.SessionKey, recorded.MaxSessionKeyBytes)
	if v.err != nil {
		return v.err
	}
	loose := p.looseSession(c)
	if err := p.checkErasedCall(c); err != nil {
		if loose != nil && s.SessionKey+s.User != "" {
			p.result.erasedSessionID = loose.ID
		}
		return err
	}
	if s.Update != nil {
		if err := p.checkErasedUpdate(s.TraceId, s.SpanId, c.Start); err != nil {
			return err
		}
	}
	if known != nil && s.SessionKey == "" && len(s.SessionMetadata) > 0 { // a repeat; its trace may have a newer session
		p.current = p.session(known.SessionId)
		p.result.SessionID, p.result.NodeID = known.SessionId, known.Id
		if p.current == nil {
			return p.Err
		}
		return p.annotate(c, false)
	}
	updates := s.Update != nil && known != nil
	if err := p.routeSpan(s, c, loose); err != nil || p.current == nil && !updates {
		return err
	}
	if loose != nil && p.current != nil && loose != p.current && p.current.active && !p.haveOtherUsers(loose, p.current) {
		p.result.Merge = &Merge{From: loose.ID, Into: p.current.ID}
	}
	if known == nil {
		known = p.putSpan(s)
		p.countSpan(s, known)
		p.shareSubjects(known.SessionId)
	}
	p.result.SessionID, p.result.NodeID = known.SessionId, known.Id
	if updates {
		p.warnIfTraceInOtherSession(known, s, c)
		return p.updateSpan(known, s)
	}
	return nil
}

// looseSession returns the session of a trace's spans if it has neither a key nor a call. Those spans came first.
func (p *planner) looseSession(c *call) *session {
	if c.TraceID == "" || !p.keepsTraces() {
		return nil
	}
	if s := p.sessionOfSpans(c); p.isLoose(s) {
		return s
	}
	return nil
}

// isLoose reports whether a session, which may be nil, is active and has neither a key nor a call.
func (p *planner) isLoose(s *session) bool {
	if s == nil || !s.active || s.hasCall || p.isKeyed(s.ID) {
		return false
	}
	if s.position != 0 {
		responses, err := p.View.CountNodes(s.position, stored.ResponseType)
		s.hasCall = !p.OK(err) || responses > 0
	}
	return !s.hasCall
}

// sessionOfSpans returns the session of the newest span that a call may join, or else of a file of its trace, or nil.
func (p *planner) sessionOfSpans(c *call) *session {
	n := p.newestToJoin(recorded.TraceSpansKey(c.TraceID), c)
	if n == nil {
		n = p.newestToJoin(recorded.TraceMediaKey(c.TraceID), c)
	}
	return p.session(n.GetSessionId())
}

// sessionOfTrace returns the session of the newest call in its trace that a call may join, or else of a span, or nil.
func (p *planner) sessionOfTrace(c *call) *session {
	return cmp.Or(p.session(p.newestToJoin(recorded.TraceKey(c.TraceID), c).GetSessionId()), p.sessionOfSpans(c))
}

// inTrace returns a call that names only a trace.
func inTrace(traceID string) *call { return &call{Call: &Call{TraceID: traceID}} }

func (p *planner) keepsTraces() bool { return p.snap.System().FeatureLevel >= txn.TraceLevel }

// hasSessionKey reports whether a session, which may be nil, has the key of a call.
func (p *planner) hasSessionKey(s *session, c *call) bool {
	return s != nil && slices.ContainsFunc(c.sessionKeys, func(key []byte) bool { return stored.HasKey(p.Node(s.ID), key) })
}

// routeSpan sets the current session for a span, or nil if the span is not kept. A closed session takes the late spans
// of its traces.
func (p *planner) routeSpan(s *Span, c *call, loose *session) error {
	p.current = p.session(p.newest(recorded.ChoiceKey(s.TraceId, s.SpanId, 0)).GetSessionId())
	if p.current != nil || s.OfCall {
		return nil
	}
	ofTrace := p.sessionOfTrace(c)
	if ofTrace == nil && s.Kind == "" && p.sessionOfTrace(inTrace(s.TraceId)) == nil {
		return nil
	}
	p.current = ofTrace
	if s.SessionKey != "" && !p.hasSessionKey(ofTrace, c) {
		own, err := p.rollOver(p.sessionByKey(c.sessionKeys), c, nil)
		if err != nil {
			return err
		}
		p.current = cmp.Or(own, loose)
	}
	if p.current == nil || p.current != ofTrace && !p.current.active {
		return p.createSession(c, p.current)
	}
	return p.annotate(c, p.current == loose)
}

// putSpan plans a new span in the current session.
func (p *planner) putSpan(s *Span) *pb.Node {
	n := p.newSpan(s)
	if s.Update != nil {
		s.Update.stamp(n.Recording.Span)
	}
	n.Recording.Keys = recorded.SpanKeys(n.Recording.Span)
	if s.Update == nil || s.StartTime != nil && s.EndTime != nil { // otherwise another update is likely
		p.shareText(n)
	}
	p.put(n, "")
	return n
}

// newSpan returns the node of a span, and plans its documents. If a plugin refuses one of its texts, it has none.
func (p *planner) newSpan(s *Span) *pb.Node {
	n := p.newNode(stored.SpanType)
	n.Recording.Span = proto.CloneOf(s.StoredSpan)
	p.hideMaskedScope(n.Recording.Span, s)
	if !p.screenFiles(n) || !p.screen(n, nil, "span") {
		n.Recording.Span = withoutTexts(s.StoredSpan)
	}
	if p.mayBeAboveErased(s) {
		n.Recording.Span = cleared(n.Recording.Span)
		return n
	}
	kept := n.Recording.Span
	p.discountSpanIfArchived(n)
	p.hideNestedScope(kept, s)
	kept.Documents = p.storeDocuments(s.Documents, stored.FirstTime(stored.TimeOrZero(s.EndTime), p.snap.Now))
	if len(p.result.Refused) > 0 {
		kept.Warnings = append(kept.Warnings, &pb.Warning{Reason: "refused", Message: "a plugin refused a text of the span or of its documents"})
	}
	if !p.keepsReports() {
		kept.Host = ""
	}
	if p.repeatsNested(kept) {
		kept.TokenUsage = nil
	}
	return n
}

func withoutTexts(s *pb.StoredSpan) *pb.StoredSpan {
	return &pb.StoredSpan{
		TraceId: s.TraceId, SpanId: s.SpanId, ParentSpanId: s.ParentSpanId, ScopeSpanId: s.ScopeSpanId, Kind: s.Kind,
		StartTime: s.StartTime, EndTime: s.EndTime, Failed: s.Failed, TokenUsage: s.TokenUsage, NoContent: s.NoContent,
	}
}

// screenFiles passes the encoded text files in the content of a span to the plugins. A session that must have no binary
// data loses each value that has some.
func (p *planner) screenFiles(n *pb.Node) (ok bool) {
	if !p.txn.HasPlugins() {
		return true
	}
	ok = true
	for _, field := range []string{"input", "output", "attributes"} {
		_ = stored.EditValues(n, "recording.span."+field, func(text *string) error { // it returns no error
			edit := func(file *string) { ok = ok && p.screenText(n, string(message.File), "span", file) }
			if message.EditEmbedded(text, edit) && !p.acceptsBinary("span") {
				*text = ""
			}
			return nil
		})
	}
	return ok
}

// repeatsNested reports whether the span directly above or below an embedding or reranking call counts the same call.
func (p *planner) repeatsNested(s *pb.StoredSpan) bool {
	if s.TokenUsage.GetTotalTokens() == 0 {
		return false
	}
	same := func(n *pb.Node) bool {
		other := stored.Span(n)
		sameModel := strings.Contains(other.GetModel(), s.Model) || strings.Contains(s.Model, other.GetModel()) // one may name the provider
		return other.GetKind() == s.Kind && sameModel && proto.Equal(other.GetTokenUsage(), s.TokenUsage)
	}
	return same(p.newest(recorded.SpanKey(s.TraceId, s.ParentSpanId))) ||
		slices.ContainsFunc(slices.Collect(p.lookup(recorded.BelowKey(s.TraceId, s.SpanId), maxCandidates)), same)
}

// moveSpan moves a span to the session of a key. In a trace with several conversations it may have arrived before the
// ancestor that says which it belongs to, and the erasure of a user must find the user's texts.
func (p *planner) moveSpan(old *pb.Node, c *call) {
	from := p.session(old.GetSessionId())
	if p.hasSessionKey(from, c) || !from.rearrangeable() {
		return
	}
	to, refusal := p.rollOver(p.sessionByKey(c.sessionKeys), c, from)
	if refusal != nil || to == nil || !to.active {
		return
	}
	p.current = to
	// A concurrent request may have stored the span before it saw the key. No later span would find the emptied session.
	if p.isLoose(from) && !p.haveOtherUsers(from, p.current) {
		p.result.Merge = &Merge{From: from.ID, Into: p.current.ID}
	}
	p.transferSpan(old, old)
}

// transferSpan stores a version of a span in the current session, and deletes the old one with its documents.
func (p *planner) transferSpan(old, version *pb.Node) {
	whole := proto.CloneOf(version)
	_, _ = p.spanTexts().Unshare(whole) // p keeps the error
	n := p.newNode(stored.SpanType)
	n.Recording = whole.Recording
	for _, use := range n.Recording.Span.Documents {
		use.NodeId = p.copyDocument(p.Node(use.NodeId))
	}
	n.Recording.Keys = recorded.SpanKeys(n.Recording.Span)
	p.shareText(n)
	p.put(n, "")
	p.current = p.session(old.SessionId)
	p.detachSharers(old)
	p.delete(old.Id)
	p.deleteUnusedDocuments(stored.Span(old).Documents)
}
