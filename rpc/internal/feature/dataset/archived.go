package dataset

import (
	"context"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// ArchivedResults is a [recorded.Annotator]. It keeps the texts that the results of experiments show from their spans
// and calls. source is the view that contains the session.
func ArchivedResults(ctx context.Context, st *txn.Snapshot, source graph.View) recorded.Annotator {
	r := newReader(ctx, st)
	hasResults := r.hasAny(stored.RunItemType)
	texts := &stored.SpanReader{Read: stored.In(source)}
	return func(n stored.Node, kept *pb.Node) error {
		span := stored.Span(kept)
		mayBeShown := hasResults && (span != nil || n.Type == stored.ResponseType)
		switch {
		case !mayBeShown || !r.isShown(n.Node): // no result shows this text, so it is not kept
		case span == nil:
			kept.GetResponse().Content = n.GetResponse().Content
		default:
			text, _, err := texts.Text(n.Node)
			r.ok(err)
			span.Input, span.Output = text.Input, text.Output
			for key, value := range stored.Span(n.Node).Attributes {
				if strings.HasPrefix(key, experimentPrefix) {
					span.Attributes[key] = value
				}
			}
		}
		return r.err
	}
}

// isShown reports whether a span is the root span of a result, or a response is a call of a result that has no output
// of its own.
func (r *reader) isShown(n *pb.Node) bool {
	span := stored.Span(n)
	for _, name := range []string{n.Id, stored.TraceOrTurnID(n), stored.Call(n).GetCallId()} {
		for found := range r.lookup(naming.of(name)) {
			switch result := found.Recording.GetDatasetRunItem(); {
			case result.GetRunId() == "": // an item, or a deleted result
			case span == nil && result.Output == "":
				return true
			case span != nil && isRootOfResult(span, result.SpanId):
				return true
			}
		}
	}
	return false
}

// isRootOfResult reports whether a span is the one that a result names. A result that names none has the trace's root.
func isRootOfResult(span *pb.StoredSpan, resultSpanID string) bool {
	if span.GetSpanId() == resultSpanID {
		return true
	}
	return resultSpanID == "" && span.GetParentSpanId() == ""
}
