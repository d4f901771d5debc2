package record

// This file chooses the earlier span whose text a span shares. Both are in one session, so they are erased, archived and
// merged together, and plugins have seen both texts whole.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// A span shares its text if it has at least minSharedBytes of it, and would also fit into a node whole.
	minSharedBytes = 512
	maxSharedBytes = 900_000
	// maxBases is how many of a session's newest spans are tried as the base.
	maxBases = 4
)

// basesKey finds the spans of a session that others may share text with.
func basesKey(sessionID string) []byte { return stored.PlainKey("spans with state", sessionID) }

// shareText replaces the text that a new span repeats with references to the earlier occurrence. Only the kinds that
// carry an agent's state take part, so that a long tool result does not displace the bases.
func shareText(d *txn.Draft, n *pb.Node) {
	s := n.Recording.Span
	text := stored.SpanText{Input: s.Input, Output: s.Output}
	if s.Shared != nil || !slices.Contains([]string{"chain", "agent", "other"}, s.Kind) {
		return
	}
	if text.Len() < minSharedBytes || graph.EncodedSize(s) > maxSharedBytes {
		return
	}
	var rest stored.SpanText
	var shared *pb.SharedText
	tried := 0
	for base := range d.Lookup(basesKey(n.SessionId), maxBases) {
		depth := stored.Span(base).GetShared().GetDepth() + 1
		isGoodEnough := shared != nil && rest.Len() < text.Len()/8
		if tried == maxBases || depth > stored.MaxSharedDepth || isGoodEnough {
			break
		}
		tried++
		if baseText, whole, _ := d.SpanTexts().Text(base); whole && base.SessionId == n.SessionId && stored.Span(base) != nil {
			if left, copies := text.Share(baseText); left.Len() < text.Len()*2/3 && (shared == nil || left.Len() < rest.Len()) {
				rest = left
				shared = copies
				shared.BaseId = base.Id
				shared.Depth = depth
			}
		}
	}
	if shared == nil {
		rest, shared = text.Share(stored.SpanText{})
	}
	if rest.Len() < text.Len() {
		s.Input = rest.Input
		s.Output = rest.Output
		s.Shared = shared
	}
	if baseID := s.Shared.GetBaseId(); baseID != "" {
		stored.AddKey(n, graph.SharersKey(baseID))
	}
	stored.AddKey(n, basesKey(n.SessionId))
}

// detachSharers restores the full text of the spans that are based on base, so that base can leave the session.
func detachSharers(d *txn.Draft, base *pb.Node) {
	for _, sharer := range slices.Collect(d.Lookup(graph.SharersKey(base.Id), txn.MaxCandidates)) {
		if n := d.Edit(sharer); n != nil && n.SessionId == base.SessionId {
			_, _ = d.SpanTexts().Unshare(n) // the draft keeps the error
			n.Recording.Keys = append(recorded.SpanKeys(n.Recording.Span), basesKey(n.SessionId))
			d.Put(n, "")
		}
	}
}
