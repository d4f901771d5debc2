package memory

// A file may be older than a deletion. Ada deletes "Has asthma" on Monday, and Tuesday's import of last week's export would bring it
// back. So a memory that is deleted, forgotten or erased leaves lasting marks, and an import must be dated after them.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// marksOf returns the marks of a memory's key and of its value, each within its namespace. An item of a history has only
// the mark of that history.
func marksOf(st *txn.Snapshot, m *pb.Memory) [][]byte {
	if recorded.IsHistoryItem(m) {
		return [][]byte{recorded.MemoryMark(st.Digester(), m)}
	}
	return [][]byte{graph.MemoryKey(m.Namespace, m.Key, false), graph.MemoryValueKey(m)}
}

// noteRemoved notes the marks of a memory that the plan deletes or withdraws, which may be nil.
func (p *planner) noteRemoved(m *pb.Memory) {
	if m == nil || stored.Expired(m, p.Snap.Now) {
		return
	}
	p.removed = append(p.removed, marksOf(p.Snap, m)...)
	if kind, _ := recorded.GraphKind(m.Namespace); kind == recorded.Additions { // the mark of an entity's key covers its own
		p.noteRemovedObservations(m, nil)
	}
}

// noteRemovedObservations notes the marks of the observations that the next version of a memory lacks. Either may be nil.
func (p *planner) noteRemovedObservations(old, next *pb.Memory) {
	marks := recorded.ObservationMarks(p.Snap.Digester(), old, next)
	p.spend(0, len(marks))
	p.removed = append(p.removed, marks...)
}

// markRemoved plans the marks that noteRemoved has noted.
func (p *planner) markRemoved() {
	writes, err := lasting.Deleted.Writes(p.Snap, p.removed, p.Snap.Now)
	p.OK(err)
	for _, write := range writes {
		p.Append(write)
	}
}

// checkRemoved refuses the puts of an import if one of them was erased or deleted, and is not dated after that. The puts
// must have passed the plugins, because the mark of a value is that of its stored form.
func checkRemoved(t *txn.Txn, puts []*Put) error {
	t.BeginImport()
	if t.IncludesErased() {
		return nil
	}
	return t.View(func(st *txn.Snapshot) error {
		d := txn.NewDraft(t, st)
		for _, put := range puts {
			if err := put.checkRemoved(d); err != nil {
				return err
			}
		}
		return d.Err
	})
}

func (p *Put) checkRemoved(d *txn.Draft) error {
	refusal := p.checkMarks(d)
	if refusal == nil || p.ifVersion == nil || *p.ifVersion != 0 {
		return refusal
	}
	current, err := find(d.Snap.Graph, &pb.MemoryRef{Namespace: p.Namespace, Key: p.Key})
	if err != nil {
		return err
	}
	if stored.Current(stored.Memory(current.Node), d.Snap.Now) { // it was stored again, so the put fails by its condition
		return nil
	}
	return refusal
}

// checkMarks refuses a put that has the mark of a later erasure or deletion.
func (p *Put) checkMarks(d *txn.Draft) error {
	date := stored.TimeOrZero(p.SaidAt)
	if err := erased.CheckEntries(d, p.sent, date); err != nil {
		return err
	}
	// The key of a memory that was put without one is its id.
	if err := erased.CheckRecord(d, p.Key, date); err != nil {
		return err
	}
	if err := erased.CheckMemory(d, p.Memory, date); err != nil {
		return err
	}
	if at := lasting.Deleted.At(d, marksOf(d.Snap, p.Memory)...); date.Before(at) {
		return &graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonMemoryDeleted,
			Message: "this memory was deleted at " + at.UTC().Format(time.RFC3339) + ", and the record is not dated after that"}
	}
	return p.checkRemovedObservations(d, date)
}

// checkRemovedObservations refuses a put that gives an entity of a knowledge graph an observation that was deleted from it.
func (p *Put) checkRemovedObservations(d *txn.Draft, date time.Time) error {
	if kind, _ := recorded.GraphKind(p.Namespace); kind == "" {
		return nil
	}
	current, err := find(d.Snap.Graph, &pb.MemoryRef{Namespace: p.Namespace, Key: p.Key})
	if err != nil {
		return err
	}
	at := lasting.Deleted.At(d, recorded.ObservationMarks(d.Snap.Digester(), p.Memory, stored.Memory(current.Node))...)
	if !date.Before(at) {
		return nil
	}
	return &graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonObservationDeleted,
		Message: "an observation of this entity was deleted at " + at.UTC().Format(time.RFC3339)}
}
