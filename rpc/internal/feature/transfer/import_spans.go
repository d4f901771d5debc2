package transfer

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// matchStoredSpans converts each imported span that the server already has to the form in which the stored span shares
// its text, so that the two compare as equal. An export has the full text.
func (s *Service) matchStoredSpans(ctx context.Context, nodes []*pb.Node) error {
	if !slices.ContainsFunc(nodes, func(n *pb.Node) bool { return stored.Span(n) != nil }) {
		return nil
	}
	st, err := s.Engine.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	texts := stored.SpanReader{Read: stored.In(st.Graph)}
	for _, n := range nodes {
		sent := stored.Span(n)
		if sent == nil || sent.Shared != nil {
			continue
		}
		old, err := texts.Read(n.Id)
		if err != nil {
			return err
		}
		text, whole, err := texts.Text(old)
		if err != nil {
			return err
		}
		if kept := stored.Span(old); kept != nil && whole && text == (stored.SpanText{Input: sent.Input, Output: sent.Output}) {
			sent.Input = kept.Input
			sent.Output = kept.Output
			sent.Shared = kept.Shared
		}
	}
	return nil
}

// refuseSharedSpans refuses spans that lack a part of their text, as those of an archive do. Plugins must see it whole.
func refuseSharedSpans(nodes []*pb.Node) error {
	if i := slices.IndexFunc(nodes, func(n *pb.Node) bool { return stored.Span(n).GetShared() != nil }); i >= 0 {
		return graph.Invalidf(txn.At("nodes", i), "is a span that shares its text, which plugins cannot read: import it without plugins")
	}
	return nil
}
