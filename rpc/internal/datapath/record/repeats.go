package record

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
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
		for n, err := range stored.Walk(p.snap.Graph, graph.Walk{Session: s.position, Type: responseType}) {
			if !p.ok(err) {
				return
			}
			repeat := p.repeatOf(n.Node, archivedAt)
			if repeat == nil {
				continue
			}
			if totalTokens(repeat) > totalTokens(n.Node) { // the later report completes the first
				s.Guarded, repeat = true, p.cache(n.Node)
			}
			p.discount(repeat)
		}
	})
}

func totalTokens(n *pb.Node) int64 { return n.GetResponse().GetTokenUsage().GetTotalTokens() }

// repeatOf returns the response in another session, created after a revision, that reports the same call as n; or nil.
func (p *planner) repeatOf(n *pb.Node, after graph.Revision) *pb.Node {
	call := stored.Call(n)
	if call == nil || n.Recording.Inferred || len(n.Recording.Keys) == 0 {
		return nil
	}
	keys := [][]byte{n.Recording.Keys[0]} // see identify
	if call.CallId != "" {
		keys = append(keys, callKey(call.CallId, int(call.Choice)))
	}
	for _, key := range keys {
		for _, at := range p.positions(0, key, maxCandidates) {
			rec, found, err := p.view.NodeAt(at)
			other := p.read(rec, found, err)
			if stored.Call(other) != nil && other.SessionId != n.SessionId && rec.Created > after &&
				sameCall(call, stored.Call(other)) && p.mayRepeat(other.SessionId, n.SessionId) &&
				!p.cache(other).GetRecording().GetInferred() {
				return p.cache(other)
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
	other, archived := p.node(otherID), p.node(archivedID)
	keys := other.GetRecording().GetSessionKeys()
	return other.GetRecording().GetKeyId() != nil && (len(keys) == 0 || !p.isKeyed(archivedID) ||
		slices.ContainsFunc(keys, func(key []byte) bool { return hasKey(archived, key) }))
}

// discount plans to mark a response and its tool invocations as inferred, unless their session is under a legal hold.
func (p *planner) discount(response *pb.Node) {
	p.current = p.session(response.SessionId)
	for _, id := range append([]string{response.Id}, response.Recording.ToolInvocationIds...) {
		n := p.edit(p.node(id))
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
