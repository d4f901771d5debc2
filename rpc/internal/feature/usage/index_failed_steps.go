package usage

// This file counts the failed spans that no call or tool invocation stands for.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxStepNameRunes bounds the name of a span in a cell.
const maxStepNameRunes = 200

func isOtherFailure(s *pb.StoredSpan) bool {
	return s.GetFailed() && s.Kind != "llm" && s.Kind != "tool"
}

// setOtherFailure sets the contribution of a span for which isOtherFailure is true. Like a call, the span counts at its end.
func (f *contribution) setOtherFailure(s *pb.StoredSpan) {
	if at := cmp.Or(s.EndTime, s.StartTime); at != nil && graph.CheckTime("", at) == nil {
		f.time = at.AsTime().UnixNano()
	}
	f.start = min(f.time, s.StartTime.AsTime().UnixNano())
	f.kind = otherFailure
	f.label = truncate.Runes(s.Name, maxStepNameRunes)
	f.totals = single(true, 0, false)
	f.setSpanLabels(s)
}

// step returns what identifies a call, a tool invocation or another failed span.
func (c *cell) step() changes.Key {
	switch c.class() {
	case toolClass:
		return changes.Key{Kind: "tool", Name: c.tool}
	case otherFailureClass:
		return changes.Key{Kind: "step", Name: c.label}
	}
	return changes.Key{Kind: "model", Name: c.model}
}

// origin is step, but identifies a call by its requested model.
func (c *cell) origin() changes.Key {
	key := c.step()
	if key.Kind == "model" {
		key.Name = c.requested()
		key.Requested = true
	}
	return key
}
