package erase

// This file erases the events of memories and of scores outside sessions. The event of such a record's deletion says that
// an erasure deleted it, so the next leader finds the record's id too.

import (
	"context"
	"crypto/sha256"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// eraseRecordEvents erases the events of the records that erasures have deleted from a revision on. It erases them in
// order, and so each deletion last.
func (a remover) eraseRecordEvents(ctx context.Context, t graph.Tenant, since graph.Revision) error {
	places, err := erasedRecordEvents(a.machine.Store(), t, since)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(places, fsm.MaxTraces) {
		traces := &logpb.EraseTraces{Events: some}
		if err := a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_EraseTraces{EraseTraces: traces}}); err != nil {
			return err
		}
	}
	return nil
}

func erasedRecordEvents(rows *store.Store, t graph.Tenant, since graph.Revision) (places []*logpb.EventPlace, _ error) {
	snap := rows.Snapshot()
	defer snap.Close()
	ids := map[string]bool{}
	indexed := map[graph.Position]bool{}
	err := eachRecordEvent(snap, t, []fsm.Revisions{{First: since, Last: math.MaxUint64}}, func(_ store.EventKey, e *logpb.StoredEvent) {
		if e.Reason == graph.ReasonErased {
			ids[e.NodeId] = true
			indexed[recordNumber(e.NodeId)] = true
		}
	})
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	ranges, err := revisionsOf(rows, t, indexed, 0)
	if err != nil {
		return nil, err
	}
	err = eachRecordEvent(snap, t, ranges, func(key store.EventKey, e *logpb.StoredEvent) {
		if ids[e.NodeId] {
			places = append(places, &logpb.EventPlace{Revision: uint64(key.Revision), Ordinal: key.Ordinal})
		}
	})
	return places, err
}

// eachRecordEvent visits the opt-in events outside sessions in some ranges.
func eachRecordEvent(snap *store.Snapshot, t graph.Tenant, ranges []fsm.Revisions, visit func(store.EventKey, *logpb.StoredEvent)) error {
	for _, in := range ranges {
		for row, err := range snap.EventsFunc(t, store.EventKey{Revision: max(in.First, 1) - 1, Ordinal: math.MaxUint32}, isNoSession) {
			if err != nil {
				return err
			}
			if row.Key.Revision > in.Last {
				break
			}
			e, err := recordEvent(row)
			if err != nil {
				return err
			}
			if e != nil {
				visit(row.Key, e)
			}
		}
	}
	return nil
}

func isNoSession(session graph.Position) bool { return session == 0 }

// recordEvent decodes an opt-in event outside sessions, and returns nil for any other.
func recordEvent(row store.EventRow) (*logpb.StoredEvent, error) {
	if row.Session != 0 || !graph.IsOptIn(row.Type) {
		return nil, nil
	}
	e := &logpb.StoredEvent{}
	return e, proto.Unmarshal(row.Body, e)
}

// recordNumber stands in the event index for a record outside sessions. It is higher than any position.
func recordNumber(id string) graph.Position {
	sum := sha256.Sum256([]byte(id))
	return graph.Position(numberAt(sum[:], 0) | 1<<63)
}
