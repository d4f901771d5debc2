package checkpoint

// This file applies a per-call retention policy to a thread.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// moveBytes bounds what one plan copies.
const moveBytes = 32 << 20

// applyPolicy deletes the expired checkpoints of a thread, and moves the others out of a session that has calls.
func (s *Service) applyPolicy(ctx context.Context, name string, thread threadSession) error {
	t, err := s.Graph.Begin(ctx, nil)
	if err == nil && thread.KeepDays > 0 {
		err = inThread(t, name, func(snap *txn.Snapshot) (*txn.Plan, error) {
			return planExpiry(snap, name, snap.Now.UTC().AddDate(0, 0, -thread.KeepDays))
		})
	}
	for more := thread.MustMove; more && err == nil; {
		err = inThread(t, name, func(snap *txn.Snapshot) (*txn.Plan, error) {
			from, to, err := moveThread(t, snap, name)
			more = from.MustMove
			if err != nil || !more {
				return from.Plan, err
			}
			target := newThreadView(snap, to)
			more = !target.moveFrom(newThreadView(snap, from))
			return target.Plan, target.err
		})
	}
	return err
}

// planExpiry deletes the checkpoints from before a time, except the latest checkpoints and the ancestors from which a
// kept checkpoint rebuilds a value.
func planExpiry(snap *txn.Snapshot, name string, before time.Time) (*txn.Plan, error) {
	t, err := openThread(snap, name)
	if err != nil || t.sessionID == "" || t.Held {
		return t.Plan, err
	}
	h := t.readHistory()
	isLatest := h.keepLatest()
	kept := map[checkpointName]bool{}
	for _, n := range h.nodes { // children come before their parents
		r := stored.Checkpoint(n)
		if isLatest(nameOf(r)) || !n.CreatedAt.AsTime().Before(before) {
			kept[nameOf(r)] = true
		}
		if c := h.checkpoints[nameOf(r)]; kept[nameOf(r)] && len(c.GetInherited()) > 0 {
			kept[nameOf(h.parent(c))] = true
		}
	}
	t.deleteExcept(h, func(name checkpointName) bool { return kept[name] })
	return t.Plan, t.err
}

// moveFrom plans to copy the checkpoints and blobs of a thread that this session lacks. If all fit into the plan, this
// session takes over the thread. The id of a copy is derived from the original's content, so a repeated move skips the
// copies that an interrupted move has made.
func (t threadView) moveFrom(from threadView) (done bool) {
	types := []pb.NodeType{stored.CheckpointType, stored.BlobType}
	outdated := map[string]bool{}
	if t.Position != 0 {
		for _, typ := range types {
			for n := range t.walk(t.Position, typ) {
				outdated[n.Id] = true
			}
		}
	}
	var originals []string
	bytes := 0
	for _, typ := range types {
		for n := range t.walk(from.Position, typ) {
			originals = append(originals, n.Id)
			id := uuid.NewSHA1(uuid.Nil, fmt.Append(graph.Encode(n), t.sessionID)).String()
			if outdated[id] {
				delete(outdated, id)
				continue
			}
			if bytes > moveBytes {
				return false
			}
			bytes += proto.Size(n)
			t.add(txn.Create(&pb.Node{Id: id, Type: typ, SessionId: t.sessionID, Recording: t.withKeys(n.Recording)}))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(outdated)) {
		t.add(txn.Delete(id))
	}
	t.Plan.Steps = append(t.Plan.Steps, from.handOver(t.threadSession)...)
	for _, id := range originals {
		from.add(txn.Delete(id))
	}
	return true
}
