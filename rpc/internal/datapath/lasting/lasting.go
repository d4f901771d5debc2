// Package lasting stores and reads lasting marks: keyed digests of what was erased or deleted, each with its time.
//
// An import reads them, so that an old file brings nothing back. They name no user, and only the deletion of their tenant
// removes them. The package does not know what a mark stands for.
package lasting

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// level is the feature level from which marks are stored. Only the replay of erasures on an older backup meets a lower one.
const level = 8

// marksPerNode keeps a node at about 5 kB, because each lookup that finds a mark decodes its node.
const marksPerNode = 250

// A Cause is why a mark was left. The marks of one cause are invisible to the other.
type Cause string

// The causes. They are part of the stored digests.
const (
	Erased  Cause = "erased"
	Deleted Cause = "deleted"
	// Followed marks a session that an importer fills while it follows a file.
	Followed Cause = "followed"
	// Expired marks a session that is about to expire in a restored cluster.
	Expired Cause = "expired"
)

// key returns the lookup key of a mark. Only its first bytes count, because a receipt has no more.
func (c Cause) key(st *txn.Snapshot, mark []byte) []byte {
	return st.Digester().Sum("removal mark", string(c), string(mark[:recorded.MarkBytes]))[:graph.LookupKeyBytes]
}

// Any reports whether the tenant has a mark.
func Any(st *txn.Snapshot) (bool, error) {
	count, err := st.Graph.CountNodes(0, stored.MarksType)
	return count > 0, err
}

// At returns the latest time of some marks, or the zero time if none is stored.
func (c Cause) At(d *txn.Draft, marks ...[]byte) (last time.Time) {
	for _, mark := range marks {
		if at := timeOf(d, c.key(d.Snap, mark)); at.After(last) {
			last = at
		}
	}
	return last
}

// timeOf returns the time of the newest node with a key. A key is stored again only with a later time.
func timeOf(d *txn.Draft, key []byte) time.Time {
	for position, err := range d.Snap.Graph.Lookup(0, key) {
		if !d.OK(err) {
			break
		}
		if marks := d.NodeAt(position).GetRecording().GetRemovalMarks(); marks != nil {
			return marks.RemovedAt.AsTime()
		}
	}
	return time.Time{}
}

// Writes returns the writes that store marks with a time. It leaves out those that have this or a later time already, and
// returns nothing below feature level 8.
func (c Cause) Writes(st *txn.Snapshot, marks [][]byte, at time.Time) (writes []*logpb.RecordWrite, _ error) {
	if st.System().FeatureLevel < level {
		return nil, nil
	}
	d := st.Draft()
	var keys [][]byte
	seen := map[string]bool{}
	for _, mark := range marks {
		key := c.key(st, mark)
		if !seen[string(key)] && timeOf(d, key).Before(at) {
			keys = append(keys, key)
		}
		seen[string(key)] = true
	}
	for some := range slices.Chunk(keys, marksPerNode) {
		kind := &pb.Recording_RemovalMarks{RemovalMarks: &pb.RemovalMarks{Keys: some, RemovedAt: timestamppb.New(at)}}
		writes = append(writes, txn.Create(&pb.Node{Id: txn.NewID(), Type: stored.MarksType, Recording: &pb.Recording{Kind: kind}}))
	}
	return writes, d.Err
}

// A Proposer commits the server's own commands, as [txn.Engine] does.
type Proposer interface {
	ProposeInternal(context.Context, graph.Tenant, *logpb.Command) (fsm.Result, error)
}

// Store commits marks with a time, as Writes plans them.
func (c Cause) Store(ctx context.Context, e Proposer, st *txn.Snapshot, marks [][]byte, at time.Time) error {
	writes, err := c.Writes(st, marks, at)
	for i := 0; i < len(writes) && err == nil; i++ {
		_, err = e.ProposeInternal(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: writes[i : i+1]}))
	}
	return err
}

// MarkSessions gives each of some sessions a mark without a meaningful time, unless it has one.
func (c Cause) MarkSessions(ctx context.Context, e *txn.Engine, ids []string) error {
	st, err := e.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	var marks [][]byte
	for _, id := range ids {
		marks = append(marks, recorded.NodeMark(id))
	}
	return c.Store(ctx, e, st, marks, time.Unix(0, 0))
}

// HasSession reports whether MarkSessions has marked a session.
func (c Cause) HasSession(d *txn.Draft, id string) bool {
	return !c.At(d, recorded.NodeMark(id)).IsZero()
}
