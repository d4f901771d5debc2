package dedup

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// DiscountRepeats finds the calls of a restored session that were recorded again after the revision archivedAt, when
// they could not be recognized. One of each pair becomes an inferred response, which is not a call. It keeps its text,
// because later calls of its session may have seen it.
func DiscountRepeats(t *txn.Txn, sessionID string, archivedAt graph.Revision) error {
	return txn.RunDraft(t, func(d *txn.Draft) {
		s := d.Session(sessionID)
		if s == nil {
			return
		}
		s.Guarded = false // a busy session must not keep the plan from committing
		for n, err := range stored.Walk(d.Snap.Graph, graph.Walk{Session: s.Position, Type: stored.ResponseType}) {
			if !d.OK(err) {
				return
			}
			if n.GetRecording().GetInferred() {
				continue
			}
			repeat := repeatOf(d, n.Node, archivedAt)
			if repeat == nil {
				continue
			}
			if recorded.TotalTokens(repeat) <= recorded.TotalTokens(n.Node) {
				discount(d, repeat)
			} else if !s.Held && recount(d, repeat) { // the later report completes the first
				s.Guarded = true
				discount(d, d.Keep(n.Node))
			}
		}
	})
}

// repeatKeys returns the lookup keys that another report of a call would have, or nil for a response without a call.
func repeatKeys(n *pb.Node) [][]byte {
	call := stored.Call(n)
	if call == nil || len(n.Recording.Keys) == 0 {
		return nil
	}
	keys := [][]byte{n.Recording.Keys[0]} // callWriter.identify adds the identity key first
	if call.CallId != "" {
		keys = append(keys, recorded.CallKey(call.CallId, int(call.Choice)))
	}
	return keys
}

// repeatOf returns the response in another session, created after a revision, that reports the same call as n; or nil.
func repeatOf(d *txn.Draft, n *pb.Node, after graph.Revision) *pb.Node {
	call := stored.Call(n)
	for _, key := range repeatKeys(n) {
		for _, at := range d.Positions(0, key, txn.MaxCandidates) {
			rec, found, err := d.View.NodeAt(at)
			other := d.Decode(rec, found, err)
			isLaterCall := stored.Call(other) != nil && other.SessionId != n.SessionId && rec.Created > after
			isRepeat := isLaterCall && sameCall(call, stored.Call(other)) && mayRepeat(d, other.SessionId, n.SessionId)
			if isRepeat && (!d.Keep(other).GetRecording().GetInferred() || recorded.TotalTokens(other) > recorded.TotalTokens(n)) {
				return d.Keep(other)
			}
		}
	}
	return nil
}

// sameCall reports whether two calls that share a span or an id are one, by the rules of FindCall.
func sameCall(a, b *pb.ModelCall) bool {
	if a.SpanId != "" && a.SpanId == b.SpanId && a.TraceId == b.TraceId {
		return a.CallId == b.CallId || a.CallId == "" || b.CallId == ""
	}
	sameOutcome := a.Failed == b.Failed && !Differ(a.OutputDigest, b.OutputDigest)
	inputsFit := a.SpanId != "" || b.SpanId != "" || !Differ(a.InputDigest, b.InputDigest)
	return sameOutcome && inputsFit
}

// mayRepeat reports whether a call of the archived session could have been routed to another session: the recorder
// created the other session, and their session keys do not differ.
func mayRepeat(d *txn.Draft, otherID, archivedID string) bool {
	other := d.Node(otherID)
	archived := d.Node(archivedID)
	keys := other.GetRecording().GetSessionKeys()
	oneIsKeyless := len(keys) == 0 || !d.IsKeyed(archivedID)
	shareKey := slices.ContainsFunc(keys, func(key []byte) bool { return stored.HasKey(archived, key) })
	return other.GetRecording().GetKeyId() != nil && (oneIsKeyless || shareKey)
}

// discount plans to mark a response and its tool invocations as inferred, unless their session is under a legal hold.
func discount(d *txn.Draft, response *pb.Node) {
	for _, id := range append([]string{response.Id}, response.Recording.ToolInvocationIds...) {
		n := d.Edit(d.Node(id))
		if n == nil {
			continue
		}
		n.Recording.Inferred = true
		if r := n.GetResponse(); r != nil && recorded.TotalTokens(n) > 0 {
			r.TokenUsage = &pb.TokenUsage{}
			n.Recording.Unstated = append(n.Recording.Unstated, recorded.UsageField)
		}
		d.Put(n, "")
	}
}

// recount plans to make a response a call again, and reports whether it will be one.
func recount(d *txn.Draft, response *pb.Node) bool {
	setInferred(d, response, false)
	return !d.Node(response.Id).GetRecording().GetInferred()
}

// setInferred sets whether usage leaves out a response and its tool invocations.
func setInferred(d *txn.Draft, response *pb.Node, inferred bool) {
	if n := d.Edit(response); n != nil && n.Recording.Inferred != inferred {
		n.Recording.Inferred = inferred
		d.Put(n, "")
		SetToolsInferred(d, n, inferred)
	}
}

// DiscountIfArchived discounts a planned response whose call already counts in an archived session. Remnants do not change, so
// a report with more tokens keeps its tokens for [DiscountRepeats].
func DiscountIfArchived(d *txn.Draft, notes *request.Notes, n *pb.Node) {
	if !recorded.RemnantsOf(d).Any() {
		return
	}
	switch counted := CountedCopy(d, n, recorded.RemnantsOf(d).LookupArchived); {
	case counted == nil:
	case recorded.TotalTokens(n) > recorded.TotalTokens(counted):
		setInferred(d, n, true)
		notes.Warn(recorded.AwaitsRestoreReason, fmt.Sprintf(
			"the call counts with the %d tokens of its archived report; `memory-graph archive restore %s` raises them to %d",
			recorded.TotalTokens(counted), counted.SessionId, recorded.TotalTokens(n)))
	case !n.Recording.Inferred:
		discount(d, n)
		notes.Warn(recorded.ArchivedReason, "a call of an archived session was stored again in a new session, and counts once")
	}
}

// CountedCopy returns a response of another session that counts for the same call as n, or nil.
func CountedCopy(d *txn.Draft, n *pb.Node, lookup func(key []byte) iter.Seq2[graph.Position, error]) *pb.Node {
	for _, key := range repeatKeys(n) {
		seen := 0
		for other, err := range stored.At(recorded.RemnantsOf(d), lookup(key)) {
			seen++
			if !d.OK(err) || seen > txn.MaxCandidates {
				break
			}
			call := stored.Call(other.Node)
			countsElsewhere := call != nil && !other.Recording.Inferred && other.SessionId != n.SessionId
			isCopy := countsElsewhere && sameKeptCall(d, other.Node, n) && mayRepeat(d, n.SessionId, other.SessionId)
			if !isCopy {
				continue
			}
			hasID := call.CallId != "" || call.SpanId != ""
			if hasID || !differInUser(d.Node(n.SessionId), d.Node(other.SessionId)) {
				return other.Node
			}
		}
	}
	return nil
}

// differInUser reports whether two sessions differ in their users. Equal calls of two users are two calls.
func differInUser(a, b *pb.Node) bool {
	x, y := a.GetSession().GetMetadata(), b.GetSession().GetMetadata()
	return x["user"] != y["user"] || x["user_id"] != y["user_id"]
}

// DiscountSpanIfArchived discounts the tokens and the failure of a span that already counts in an archived session.
func DiscountSpanIfArchived(d *txn.Draft, n *pb.Node) {
	s := stored.Span(n)
	countsInUsage := s.TokenUsage != nil || s.Failed
	if !countsInUsage || !recorded.RemnantsOf(d).Any() {
		return
	}
	earlier, err := stored.First(stored.At(recorded.RemnantsOf(d), recorded.RemnantsOf(d).LookupArchived(recorded.SpanKey(s.TraceId, s.SpanId))))
	if d.OK(err) && earlier != nil {
		s.TokenUsage = nil
		n.Recording.Inferred = s.Failed && stored.Span(earlier).GetFailed()
	}
}

// ToolCallKey returns the lookup key of an archived invocation. Some model servers reuse the ids of tool calls, and histories
// reformat their arguments.
func ToolCallKey(d *txn.Draft, id, name, arguments string) []byte {
	return d.Digests().Sum("archived tool call", id, name, recorded.Normalized(arguments))
}

// IsRepeatedTool reports whether a tool call already counts elsewhere: its response is discounted, or it is in a resent history
// and an archived session has it.
func IsRepeatedTool(d *txn.Draft, response *pb.Node, c message.ToolCall) bool {
	inferred := response.GetRecording().GetInferred()
	if !inferred || stored.Call(response) != nil {
		return inferred
	}
	if c.ID == "" || !recorded.RemnantsOf(d).Any() {
		return false
	}
	other, err := stored.First(stored.At(recorded.RemnantsOf(d), recorded.RemnantsOf(d).LookupArchived(ToolCallKey(d, c.ID, c.Name, c.Arguments))))
	return d.OK(err) && other != nil && mayRepeat(d, response.SessionId, other.SessionId)
}

// SetToolsInferred sets whether usage leaves out the tool invocations of a response.
func SetToolsInferred(d *txn.Draft, response *pb.Node, inferred bool) {
	for _, id := range response.Recording.ToolInvocationIds {
		if d.Node(id).GetRecording().GetInferred() == inferred {
			continue
		}
		if n := d.Edit(d.Node(id)); n != nil {
			n.Recording.Inferred = inferred
			d.Put(n, "")
		}
	}
}

// RepeatsNested reports whether the span directly above or below an embedding or reranking call counts the same call.
func RepeatsNested(d *txn.Draft, s *pb.StoredSpan) bool {
	if s.TokenUsage.GetTotalTokens() == 0 {
		return false
	}
	same := func(n *pb.Node) bool {
		other := stored.Span(n)
		sameModel := strings.Contains(other.GetModel(), s.Model) || strings.Contains(s.Model, other.GetModel()) // one may name the provider
		return other.GetKind() == s.Kind && sameModel && proto.Equal(other.GetTokenUsage(), s.TokenUsage)
	}
	return same(d.Newest(recorded.SpanKey(s.TraceId, s.ParentSpanId))) ||
		slices.ContainsFunc(slices.Collect(d.Lookup(recorded.BelowKey(s.TraceId, s.SpanId), txn.MaxCandidates)), same)
}

// sameKeptCall is sameCall for the remnants of two responses. The digests of a session that was imported from another cluster
// are under another key, so the time or the tokens of its call take their place.
func sameKeptCall(d *txn.Draft, earlier, n *pb.Node) bool {
	kept := recorded.KeptCall(stored.Call(earlier))
	isForeign := Differ(d.Node(earlier.SessionId).GetRecording().GetKeyId(), d.Digests().KeyID())
	tokens := recorded.TopLevelTokens(n.GetResponse())
	sameTokens := tokens.GetTotalTokens() > 0 && proto.Equal(recorded.TopLevelTokens(earlier.GetResponse()), tokens)
	if isForeign && (sameTokens || graph.Time(earlier) == graph.Time(n)) {
		kept.InputDigest, kept.OutputDigest = nil, nil
	}
	if recorded.IsFromChat(n) != recorded.IsFromChat(earlier) {
		kept.InputDigest = nil
	}
	if recorded.IsFromChat(n) && !MaySameModel(stored.Model(earlier), stored.Model(n)) {
		return false
	}
	return sameCall(kept, recorded.KeptCall(stored.Call(n)))
}
