package record

import (
	"fmt"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// DiscountRepeats finds the calls of a restored session that were recorded again after the revision archivedAt, when
// they could not be recognized. One of each pair becomes an inferred response, which is no call. It keeps its text,
// because later calls of its session may have seen it.
func DiscountRepeats(t *txn.Txn, sessionID string, archivedAt graph.Revision) error {
	return runPlan(t, func(p *planner) {
		s := p.session(sessionID)
		if s == nil {
			return
		}
		s.Guarded = false // a busy session must not keep the plan from committing
		for n, err := range stored.Walk(p.snap.Graph, graph.Walk{Session: s.position, Type: stored.ResponseType}) {
			if !p.OK(err) {
				return
			}
			if n.GetRecording().GetInferred() {
				continue
			}
			repeat := p.repeatOf(n.Node, archivedAt)
			if repeat == nil {
				continue
			}
			if totalTokens(repeat) <= totalTokens(n.Node) {
				p.discount(repeat)
			} else if !s.held && p.recount(repeat) { // the later report completes the first
				s.Guarded = true
				p.discount(p.Keep(n.Node))
			}
		}
	})
}

func totalTokens(n *pb.Node) int64 { return n.GetResponse().GetTokenUsage().GetTotalTokens() }

// repeatKeys returns the lookup keys that another report of a call would have, and none for a response without a call.
func repeatKeys(n *pb.Node) [][]byte {
	call := stored.Call(n)
	if call == nil || len(n.Recording.Keys) == 0 {
		return nil
	}
	keys := [][]byte{n.Recording.Keys[0]} // see identify
	if call.CallId != "" {
		keys = append(keys, recorded.CallKey(call.CallId, int(call.Choice)))
	}
	return keys
}

// repeatOf returns the response in another session, created after a revision, that reports the same call as n; or nil.
func (p *planner) repeatOf(n *pb.Node, after graph.Revision) *pb.Node {
	call := stored.Call(n)
	for _, key := range repeatKeys(n) {
		for _, at := range p.positions(0, key, maxCandidates) {
			rec, found, err := p.View.NodeAt(at)
			other := p.Decode(rec, found, err)
			if stored.Call(other) != nil && other.SessionId != n.SessionId && rec.Created > after &&
				sameCall(call, stored.Call(other)) && p.mayRepeat(other.SessionId, n.SessionId) &&
				(!p.Keep(other).GetRecording().GetInferred() || totalTokens(other) > totalTokens(n)) {
				return p.Keep(other)
			}
		}
	}
	return nil
}

// sameCall reports whether two calls that share a span or an id are one, by the rules of findCall.
func sameCall(a, b *pb.ModelCall) bool {
	if a.SpanId != "" && a.SpanId == b.SpanId && a.TraceId == b.TraceId {
		return a.CallId == b.CallId || a.CallId == "" || b.CallId == ""
	}
	return a.Failed == b.Failed && !differ(a.OutputDigest, b.OutputDigest) &&
		(a.SpanId+b.SpanId != "" || !differ(a.InputDigest, b.InputDigest))
}

// mayRepeat reports whether a call of the archived session could have been routed to another: the recorder created that,
// and their keys do not differ.
func (p *planner) mayRepeat(otherID, archivedID string) bool {
	other, archived := p.Node(otherID), p.Node(archivedID)
	keys := other.GetRecording().GetSessionKeys()
	return other.GetRecording().GetKeyId() != nil && (len(keys) == 0 || !p.isKeyed(archivedID) ||
		slices.ContainsFunc(keys, func(key []byte) bool { return stored.HasKey(archived, key) }))
}

// discount plans to mark a response and its tool invocations as inferred, unless their session is under a legal hold.
func (p *planner) discount(response *pb.Node) {
	p.current = p.session(response.SessionId)
	for _, id := range append([]string{response.Id}, response.Recording.ToolInvocationIds...) {
		n := p.edit(p.Node(id))
		if n == nil {
			continue
		}
		n.Recording.Inferred = true
		if r := n.GetResponse(); r != nil && totalTokens(n) > 0 {
			r.TokenUsage, n.Recording.Unstated = &pb.TokenUsage{}, append(n.Recording.Unstated, usageField)
		}
		p.put(n, "")
	}
}

// recount plans to make a response a call again, and reports whether it will be one.
func (p *planner) recount(response *pb.Node) bool {
	p.current = p.session(response.SessionId)
	p.setInferred(response, false)
	return !p.Node(response.Id).GetRecording().GetInferred()
}

// setInferred decides whether usage leaves out a response of the current session and its tool invocations.
func (p *planner) setInferred(response *pb.Node, inferred bool) {
	if n := p.edit(response); n != nil && n.Recording.Inferred != inferred {
		n.Recording.Inferred = inferred
		p.put(n, "")
		p.setToolsInferred(n, inferred)
	}
}

func (p *planner) archived() *facts.View {
	if p.facts == nil {
		p.facts = recorded.WithFacts(p.snap.Graph)
	}
	return p.facts
}

// discountIfArchived discounts a planned response whose call already counts in an archived session. Facts do not change, so
// a report with more tokens keeps those for [DiscountRepeats].
func (p *planner) discountIfArchived(n *pb.Node) {
	if !p.archived().Any() {
		return
	}
	switch counted := p.countedCopy(n, p.archived().LookupArchived); {
	case counted == nil:
	case totalTokens(n) > totalTokens(counted):
		p.setInferred(n, true)
		p.warn(recorded.AwaitsRestoreReason, fmt.Sprintf(
			"the call counts with the %d tokens of its archived report; `memory-graph archive restore %s` raises them to %d",
			totalTokens(counted), counted.SessionId, totalTokens(n)))
	case !n.Recording.Inferred:
		p.discount(n)
		p.warn(recorded.ArchivedReason, "a call of an archived session was stored again in a new session, and counts once")
	}
}

// countedCopy returns a response of another session that counts for the same call as n, or nil.
func (p *planner) countedCopy(n *pb.Node, lookup func(key []byte) iter.Seq2[graph.Position, error]) *pb.Node {
	for _, key := range repeatKeys(n) {
		seen := 0
		for other, err := range stored.At(p.archived(), lookup(key)) {
			seen++
			if !p.OK(err) || seen > maxCandidates {
				break
			}
			call := stored.Call(other.Node)
			if call != nil && !other.Recording.Inferred && other.SessionId != n.SessionId &&
				sameCall(recorded.KeptCall(call), recorded.KeptCall(stored.Call(n))) && p.mayRepeat(n.SessionId, other.SessionId) &&
				(call.CallId+call.SpanId != "" || !namesOtherUser(p.Node(n.SessionId), p.Node(other.SessionId))) {
				return other.Node
			}
		}
	}
	return nil
}

// namesOtherUser reports whether two sessions differ in their users. Equal calls of two users are two calls.
func namesOtherUser(a, b *pb.Node) bool {
	x, y := a.GetSession().GetMetadata(), b.GetSession().GetMetadata()
	return x["user"] != y["user"] || x["user_id"] != y["user_id"]
}

// discountSpanIfArchived discounts the tokens and the failure of a span that already counts in an archived session.
func (p *planner) discountSpanIfArchived(n *pb.Node) {
	s := stored.Span(n)
	if s.TokenUsage == nil && !s.Failed || !p.archived().Any() {
		return
	}
	earlier, err := stored.First(stored.At(p.archived(), p.archived().LookupArchived(recorded.SpanKey(s.TraceId, s.SpanId))))
	if p.OK(err) && earlier != nil {
		s.TokenUsage = nil
		n.Recording.Inferred = s.Failed && stored.Span(earlier).GetFailed()
	}
}

// toolCallKey returns the lookup key of an archived invocation. Some model servers reuse the ids of tool calls, and histories
// reformat their arguments.
func (p *planner) toolCallKey(id, name, arguments string) []byte {
	return p.Sum("archived tool call", id, name, recorded.Normalized(arguments))
}

// isRepeatedTool reports whether a tool call already counts elsewhere: its response is discounted, or it is in a resent history
// and an archived session has it.
func (p *planner) isRepeatedTool(response *pb.Node, c message.ToolCall) bool {
	inferred := response.GetRecording().GetInferred()
	if !inferred || stored.Call(response) != nil {
		return inferred
	}
	if c.ID == "" || !p.archived().Any() {
		return false
	}
	other, err := stored.First(stored.At(p.archived(), p.archived().LookupArchived(p.toolCallKey(c.ID, c.Name, c.Arguments))))
	return p.OK(err) && other != nil && p.mayRepeat(response.SessionId, other.SessionId)
}
