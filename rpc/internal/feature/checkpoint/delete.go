package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// threadsToDelete validates a request, and returns the threads that it concerns.
func threadsToDelete(t *txn.Txn, req *pb.DeleteCheckpointsRequest) ([]string, error) {
	switch {
	case len(req.RunIds) == 0:
		return []string{req.Thread}, checkThread(req.Thread)
	case req.Thread != "" || req.KeepLatest:
		return nil, graph.Invalidf("run_ids", "cannot be combined with thread or keep_latest")
	case len(req.RunIds) > maxItems || slices.Contains(req.RunIds, ""):
		return nil, graph.Invalidf("run_ids", "must be at most %d ids that are not empty", maxItems)
	}
	threads := map[string]bool{}
	err := t.View(func(snap *txn.Snapshot) error {
		nodes := &reader{view: snap.Graph}
		for _, id := range req.RunIds {
			for n := range nodes.withPrefix(runKey(id)) {
				if r := stored.Checkpoint(n); r.GetRunId() == id {
					threads[r.Thread] = true
				}
			}
		}
		return nodes.err
	})
	return slices.Sorted(maps.Keys(threads)), err
}

// planDelete deletes what a request selects in one thread, and then the blobs that no record needs. The order of the
// deletions keeps every remaining checkpoint readable if only the first commands commit.
func planDelete(snap *txn.Snapshot, name string, req *pb.DeleteCheckpointsRequest) (*txn.Plan, error) {
	t, err := openThread(snap, name)
	if err != nil || t.sessionID == "" {
		return t.Plan, err
	}
	h := t.readHistory()
	keeps := func(checkpointName) bool { return false }
	if req.KeepLatest {
		keeps = h.keepLatest()
	} else if len(req.RunIds) > 0 {
		if keeps, err = h.withoutRuns(req.RunIds); err != nil {
			return nil, cmp.Or(t.err, err)
		}
	}
	t.deleteExcept(h, keeps)
	if t.Held && len(t.Plan.Steps) > 0 {
		return nil, heldError(t.sessionID)
	}
	// This comes last, so that no run reads a checkpoint of the old generation together with the new one.
	if len(t.Plan.Steps) > 0 && !req.KeepLatest && len(req.RunIds) == 0 {
		t.Plan.Steps = append(t.Plan.Steps, t.endGeneration())
	}
	return t.Plan, t.err
}

// deleteExcept deletes the records that are not kept, and then the blobs that only they need.
func (t threadView) deleteExcept(h history, keeps func(checkpointName) bool) {
	var needed [][]byte
	for _, n := range h.nodes {
		if r := stored.Checkpoint(n); keeps(nameOf(r)) {
			needed = append(needed, r.GetRefs()...)
		} else {
			t.add(txn.Delete(n.Id))
		}
	}
	t.deleteBlobsExcept(needed)
}

type checkpointName struct{ namespace, id string }

func nameOf(r *pb.CheckpointRecord) checkpointName {
	return checkpointName{r.GetNamespace(), r.GetCheckpointId()}
}

// A history is the records of a thread, without their data.
type history struct {
	// nodes is sorted by descending checkpoint id, each checkpoint before its tasks.
	nodes       []*pb.Node
	checkpoints map[checkpointName]*pb.CheckpointRecord
}

func (t threadView) readHistory() history {
	h := history{checkpoints: map[checkpointName]*pb.CheckpointRecord{}}
	for n := range t.walk(t.Position, stored.CheckpointType) {
		if r := stored.Checkpoint(n); r != nil {
			h.nodes = append(h.nodes, n)
			r.Data = nil
			if r.TaskId == "" {
				h.checkpoints[nameOf(r)] = r
			}
		}
	}
	slices.SortFunc(h.nodes, func(a, b *pb.Node) int {
		first, second := stored.Checkpoint(a), stored.Checkpoint(b)
		return cmp.Or(strings.Compare(second.CheckpointId, first.CheckpointId), strings.Compare(first.TaskId, second.TaskId))
	})
	return h
}

func (h history) parent(r *pb.CheckpointRecord) *pb.CheckpointRecord {
	return h.checkpoints[checkpointName{r.Namespace, r.ParentId}]
}

// keepLatest selects the latest checkpoint of each namespace, and the ancestors that it inherits from.
func (h history) keepLatest() func(checkpointName) bool {
	latest := map[string]string{}
	for name := range h.checkpoints {
		latest[name.namespace] = max(latest[name.namespace], name.id)
	}
	kept := map[checkpointName]bool{}
	for namespace, id := range latest {
		r := h.checkpoints[checkpointName{namespace, id}]
		const rootNamespace = ""
		if callerIsOutdated := r.CallerId != "" && r.CallerId < latest[rootNamespace]; callerIsOutdated {
			continue
		}
		for wanted := slices.Clone(r.Inherited); r != nil && !kept[nameOf(r)]; r = h.parent(r) {
			kept[nameOf(r)] = true
			wanted = slices.DeleteFunc(wanted, func(name string) bool { return !slices.Contains(r.Inherited, name) })
			if len(wanted) == 0 {
				break
			}
		}
	}
	// The records of a task may arrive before their checkpoint.
	return func(name checkpointName) bool { return kept[name] || name.id > latest[name.namespace] }
}

// withoutRuns selects the checkpoints that do not belong to the given runs. It fails if a selected checkpoint needs a
// checkpoint of those runs.
func (h history) withoutRuns(runIDs []string) (func(checkpointName) bool, error) {
	runs := map[string]bool{}
	for _, id := range runIDs {
		runs[id] = true
	}
	for _, n := range h.nodes {
		r := stored.Checkpoint(n)
		staysAndInherits := len(r.Inherited) > 0 && r.TaskId == "" && !runs[r.RunId]
		if staysAndInherits && runs[h.parent(r).GetRunId()] {
			return nil, &graph.Error{Kind: graph.Precondition, Reason: "CHECKPOINT_NEEDED", Field: "run_ids", Message: fmt.Sprintf(
				"checkpoint %q of session %s rebuilds a value from run %q: delete the later runs too", r.CheckpointId, n.SessionId, h.parent(r).RunId)}
		}
	}
	return func(name checkpointName) bool { return !runs[h.checkpoints[name].GetRunId()] }, nil
}

// deleteBlobsExcept deletes the blobs that cannot be reached from needed, each before the blobs that it refers to.
func (t threadView) deleteBlobsExcept(needed [][]byte) {
	unreached := map[string]*pb.Node{}
	for n := range t.walk(t.Position, stored.BlobType) {
		if b := n.GetRecording().GetBlob(); b != nil {
			unreached[string(b.Digest)] = n
			b.Data = nil
		}
	}
	for ; len(needed) > 0; needed = needed[1:] {
		if n := unreached[string(needed[0])]; n != nil {
			delete(unreached, string(needed[0]))
			needed = append(needed, n.Recording.Blob.Refs...)
		}
	}
	referrers := map[string]int{}
	for _, n := range unreached {
		for _, digest := range n.Recording.Blob.Refs {
			referrers[string(digest)]++
		}
	}
	free := slices.DeleteFunc(slices.Sorted(maps.Keys(unreached)), func(digest string) bool { return referrers[digest] > 0 })
	for ; len(free) > 0; free = free[1:] {
		n := unreached[free[0]]
		t.add(txn.Delete(n.Id))
		for _, digest := range n.Recording.Blob.Refs {
			referrers[string(digest)]--
			if referrers[string(digest)] == 0 && unreached[string(digest)] != nil {
				free = append(free, string(digest))
			}
		}
	}
}
