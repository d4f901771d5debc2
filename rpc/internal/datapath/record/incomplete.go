package record

// This file marks a trace as incomplete between the first and the last commit of a request's part of it. A mark is a
// pending node that does not expire. It holds the digest of the part's last item, so a retry removes it and other requests
// leave it.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func (it *item) digest() []byte { return stored.PlainKey("item", it.name) }

// markIncomplete adds to the start of the plan a marker for each part that the first command may leave unfinished. At the
// end, the plan deletes the markers of the parts that it finishes. markIncomplete returns the markers of the parts that
// the caller of [Run] finishes.
func (p *planner) markIncomplete(b Batch, parts []*plannedPart, results []Result) (kept []*pending.Entry) {
	if len(results) == 1 && b.NeedsMore == nil {
		return nil
	}
	isAtomic := fitsOneCommand(p.draft)
	if isAtomic {
		p.draft.KeepTogether()
	}
	var creates []*txn.Step
	for _, part := range parts {
		if part.traceID == "" {
			continue
		}
		isPlanned := part.committed+part.planned == len(part.items)
		needsMore := b.NeedsMore != nil && slices.ContainsFunc(part.items, func(it *item) bool {
			return b.NeedsMore(part.traceID, it.index, results[it.index])
		})
		ids := incompleteMarks(p.draft, part.part)
		mayBeSplit := !isAtomic && len(part.items) > 1
		mayStayUnfinished := !isPlanned || needsMore || mayBeSplit
		if ids == nil && part.wrote && mayStayUnfinished {
			if n := part.newMark(); n != nil {
				creates = append(creates, &txn.Step{RecordWrite: txn.Create(n)})
				ids = []string{n.Id}
			}
		}
		switch {
		case !isPlanned || ids == nil:
		case needsMore:
			kept = append(kept, &pending.Entry{TraceID: part.traceID, NodeIDs: ids})
		default:
			for _, id := range ids {
				p.draft.Append(txn.Delete(id)).Continued = true
			}
		}
	}
	p.draft.Steps = append(creates, p.draft.Steps...)
	return kept
}

// newMark returns the mark of a part, or nil if no retry could remove it.
func (t *part) newMark() *pb.Node {
	var last *item
	for _, it := range t.items {
		if it.name != "" && (last == nil || !it.mayBeAdopted) {
			last = it
		}
	}
	if last == nil {
		return nil
	}
	keys := [][]byte{graph.PendingKey(recorded.TraceKey(t.traceID)), recorded.IncompleteKey(t.traceID), recorded.AnyIncompleteKey()}
	return &pb.Node{Id: txn.NewID(), Type: stored.PendingType, Recording: &pb.Recording{Keys: keys, Pending: last.digest()}}
}

// incompleteMarks returns the ids of the stored marks that name an item of a part.
func incompleteMarks(d *txn.Draft, t *part) (ids []string) {
	if len(d.Positions(0, recorded.AnyIncompleteKey(), 1)) == 0 {
		return nil
	}
	byDigest := map[string][]string{}
	for _, at := range d.Positions(0, recorded.IncompleteKey(t.traceID), pending.MaxOfTrace) {
		if n := d.NodeAt(at); n != nil {
			digest := string(n.GetRecording().GetPending())
			byDigest[digest] = append(byDigest[digest], n.Id)
		}
	}
	for i := 0; i < len(t.items) && len(byDigest) > 0; i++ {
		digest := string(t.items[i].digest())
		ids = append(ids, byDigest[digest]...)
		delete(byDigest, digest)
	}
	return ids
}

// maxAtomicBytes leaves a command the space for its marks and for the framing of chunks.
const maxAtomicBytes = txn.MaxCommandBytes - 512<<10

func fitsOneCommand(d *txn.Draft) bool {
	return d.ConditionBytes()+txn.StepBytes(d.Steps) <= maxAtomicBytes && len(d.Steps)*writeBytes <= maxAtomicBytes
}
