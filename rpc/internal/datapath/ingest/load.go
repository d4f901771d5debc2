package ingest

// This file reads what other requests have stored of a batch's traces.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// loadWaiting loads the parts that wait, and the kept spans that the batch can affect.
func (r *round) loadWaiting() error {
	if len(r.batch.order)+len(r.batch.grown) == 0 {
		return nil
	}
	return r.txn.View(func(snap *txn.Snapshot) error {
		if r.isFirst {
			if err := r.batch.warnOfArchivedCalls(snap); err != nil {
				return err
			}
		}
		if err := r.batch.addGrownTraces(snap); err != nil {
			return err
		}
		if err := r.batch.loadParts(snap); err != nil {
			return err
		}
		if err := r.batch.loadKept(snap); err != nil {
			return err
		}
		return r.loadOuterCalls(snap)
	})
}

// addGrownTraces adds to the batch those grown traces in which a waiting span or tool run can now be stored.
func (b *Batch) addGrownTraces(snap *txn.Snapshot) error {
	ids := slices.Compact(slices.Sorted(slices.Values(b.grown)))
	b.grown = nil
	for _, id := range ids {
		waiting, err := waitingIn(snap, id)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(waiting, func(p parts) bool { return len(p.Links) > 0 || p.Execution != nil }) {
			continue
		}
		exists, err := recorded.Trace{View: snap.Graph, ID: id}.Exists()
		if err != nil {
			return err
		}
		if exists {
			b.trace(id).keeps = true
		}
	}
	return nil
}

func (b *Batch) loadParts(snap *txn.Snapshot) error {
	var ids []string
	for _, t := range b.order {
		t.waiting = nil
		t.scopes = nil
		t.adopted = nil
		needed, err := b.decideKeeping(snap, t)
		if err != nil {
			return err
		}
		if needed {
			ids = append(ids, t.id)
		}
		t.add(parts{Links: t.arrived.Links})
	}
	if len(ids) == 0 {
		return nil
	}
	all, err := pending.Load(snap, ids)
	if err != nil {
		return err
	}
	for _, entry := range all {
		if t := b.traces[entry.TraceID]; t != nil {
			t.addStored(partsOf(entry), entry)
		}
	}
	return nil
}

// decideKeeping sets whether the spans of a trace are kept, and reports whether the batch needs the trace's waiting
// parts. It does not need them if its spans will only wait themselves.
func (b *Batch) decideKeeping(snap *txn.Snapshot, t *trace) (needed bool, err error) {
	if t.id == "" {
		return false, nil
	}
	t.keeps = t.keeps || slices.ContainsFunc(t.spans, func(s *request.Span) bool { return s.Kind != "" })
	if !t.keeps {
		t.keeps, err = recorded.Trace{View: snap.Graph, ID: t.id}.Exists()
	}
	return t.keeps || len(t.own) == 0, err
}

func (b *Batch) loadKept(snap *txn.Snapshot) error {
	for _, t := range b.order {
		if t.keeps {
			if err := t.loadLinks(recorded.Trace{View: snap.Graph, ID: t.id}, b.ReadAnswer); err != nil {
				return err
			}
		}
		if t.before == nil {
			t.begin()
		}
	}
	return nil
}

// loadOuterCalls finds the model spans to balance. It skips the first round, in which the batch's spans are not committed
// yet, so that of two concurrent batches one sees the spans of both.
func (r *round) loadOuterCalls(snap *txn.Snapshot) error {
	if r.isFirst {
		return nil
	}
	d := snap.Draft()
	for _, t := range r.batch.order {
		t.findOuterCalls(d)
	}
	return d.Err
}
