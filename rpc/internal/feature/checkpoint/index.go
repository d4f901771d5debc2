package checkpoint

import (
	"cmp"
	"encoding/binary"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Name identifies the checkpoint index among the consumers of derived data.
const Name = "checkpoints"

// kindOrder is the kind of the derived rows. Their key is a session or 0, the inverted rank of a checkpoint, and its position.
const kindOrder = 0x70

// Consumer returns the consumer that orders the checkpoints of each thread, and of each tenant, across their namespaces.
func Consumer() derived.Consumer {
	apply := func(tx *derived.Tx, changes []derived.Change) error {
		remove := func(key []byte) { tx.Delete(kindOrder, key) }
		add := func(key []byte) { tx.Set(kindOrder, key, []byte{1}) }
		for _, c := range changes {
			if err := cmp.Or(eachRow(c.Old, remove), eachRow(c.New, add)); err != nil {
				return err
			}
		}
		return nil
	}
	return derived.Consumer{Name: Name, FirstKind: kindOrder, LastKind: kindOrder, Version: 1, Apply: apply}
}

func eachRow(v *store.NodeVersion, visit func(key []byte)) error {
	if v == nil || v.Type != stored.CheckpointType {
		return nil
	}
	n, err := v.Node()
	if r := stored.Checkpoint(n); r != nil && r.TaskId == "" {
		visit(rowKey(0, ^rank(r.CheckpointId), uint64(v.Position)))
		visit(rowKey(v.Session, ^rank(r.CheckpointId), uint64(v.Position)))
	}
	return err
}

func rowKey(session graph.Position, rest ...uint64) []byte {
	key := binary.BigEndian.AppendUint64(nil, uint64(session))
	for _, n := range rest {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// byRank yields the positions of the checkpoints of a session, or of all sessions if session is 0, in descending order
// of rank from highest.
func byRank(rows *derived.Tx, session graph.Position, highest uint64) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		r := derived.Range{Kind: kindOrder, Prefix: rowKey(session), From: rowKey(session, ^highest)}
		err := rows.Scan(r, func(key, _ []byte) (bool, error) {
			return yield(graph.Position(binary.BigEndian.Uint64(key[len(key)-8:])), nil), nil
		})
		if err != nil {
			yield(0, err)
		}
	}
}
