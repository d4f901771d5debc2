package record

// This file divides a batch into plans so that its parts of one trace commit together.

import (
	"cmp"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	// A plan begins no further trace once it is expected to reach planBytes, and ends within a trace at maxPlanBytes. A
	// single item may exceed both.
	planBytes    = 1 << 20
	maxPlanBytes = 2 << 20
	// saturatedPlanBytes replaces planBytes under overload, when each read and small write waits for the plans before it.
	saturatedPlanBytes = planBytes / 4
	// A write counts as at least writeBytes, and a call is expected to write callBytes.
	writeBytes = 512
	planWrites = planBytes / writeBytes
	callBytes  = 8 * writeBytes
)

// A part is what a batch has of one trace, or one item without a trace.
type part struct {
	traceID string
	// items are in the order of planning.
	items []*item
	// committed counts the items in earlier plans.
	committed int
}

// An item is a call, an execution or a span of a batch.
type item struct {
	// index is as in [Batch.order].
	index int
	part  *part
	// name identifies the item within its trace, also in a retry. It is empty if a retry may not have the item.
	name string
	// mayBeAdopted marks a span of no AI kind. It may have waited, and another request may then bring it too.
	mayBeAdopted bool
	// bytes is what the item is expected to write.
	bytes int
}

// items returns the items in the order to plan them in.
func (b Batch) items() (items []*item) {
	parts := map[string]*part{}
	for _, index := range b.order() {
		it, traceID := b.item(index)
		if traceID == "" || parts[traceID] == nil {
			parts[traceID] = &part{traceID: traceID}
		}
		it.part = parts[traceID]
		it.part.items = append(it.part.items, it)
		items = append(items, it)
	}
	return items
}

func (b Batch) item(index int) (it *item, traceID string) {
	it = &item{index: index, bytes: writeBytes}
	switch spans := len(b.Calls) + len(b.Executions); {
	case index < len(b.Calls):
		c := b.Calls[index]
		if !c.Amendment {
			it.name = "call " + cmp.Or(c.SpanID, c.CallID, strconv.FormatInt(c.Start.UnixNano(), 10))
			it.bytes = callBytes
		}
		return it, c.TraceID
	case index < spans:
		return it, b.Executions[index-len(b.Calls)].TraceID
	default:
		s := b.Spans[index-spans]
		if !s.Move {
			it.name = "span " + s.SpanId
		}
		it.mayBeAdopted = s.Kind == ""
		it.bytes += graph.EncodedSize(s.StoredSpan)
		for _, d := range s.Documents {
			it.bytes += writeBytes + len(d.GetText())
		}
		return it, s.TraceId
	}
}

// A plannedPart is what one plan has of a part.
type plannedPart struct {
	*part
	planned int
	wrote   bool
}

// planItems plans as many whole parts as fit, up to maxParts. It returns them, and the items that are left.
func (p *planner) planItems(b Batch, items []*item, maxParts int, results []Result) (parts []*plannedPart, left []*item) {
	begun := map[*part]*plannedPart{}
	target := planBytes
	if len(items) > 1 && p.draft.Txn.IsSaturated() {
		target = saturatedPlanBytes
	}
	expected := 0
	isFull := false
	for _, it := range items {
		size := max(p.draft.Bytes, len(p.draft.Steps)*writeBytes)
		current := begun[it.part]
		reachesLimit := size+expected >= target || len(parts) == maxParts
		isFull = isFull || current == nil && reachesLimit
		mustEnd := p.draft.Err != nil || size >= maxPlanBytes
		if mustEnd || current == nil && isFull {
			left = append(left, it)
			continue
		}
		if current == nil {
			current = &plannedPart{part: it.part}
			begun[it.part] = current
			parts = append(parts, current)
			for _, later := range it.part.items[it.part.committed:] {
				expected += later.bytes
			}
		}
		before := p.draft.Bytes + len(p.draft.Steps)
		p.batchItem(b, it.index, &results[it.index])
		expected -= it.bytes
		current.planned++
		current.wrote = current.wrote || p.draft.Bytes+len(p.draft.Steps) > before
	}
	return parts, left
}
