package graphapi

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// cachedPositions is the number of slots of a positionCache, which take 1 MiB.
const cachedPositions = 1 << 16

// idField is the protobuf field number of Node.id.
const idField = 1

var positionSeed = maphash.MakeSeed()

// A read by id takes two seeks: one for the node's position, and one for the node. A positionCache saves the first if the
// id was read recently.
//
// An entry is only a hint: the node is always read from the caller's snapshot, and must have the id. So no write, deletion
// or restore has to invalidate it, and tenants can share it. The zero value is empty.
type positionCache [cachedPositions]struct{ hash, position atomic.Uint64 }

// nodeByID returns what v.NodeByID does.
func (c *positionCache) nodeByID(v graph.View, id string) (graph.NodeRecord, bool, error) {
	hash := maphash.String(positionSeed, id)
	slot := &c[hash%cachedPositions]
	if slot.hash.Load() == hash {
		rec, ok, err := v.NodeAt(graph.Position(slot.position.Load()))
		storedID, _ := stored.EncodedField(rec.Wire, idField)
		if err == nil && ok && string(storedID) == id {
			return rec, true, nil
		}
	}
	rec, ok, err := v.NodeByID(id)
	if err == nil && ok {
		slot.position.Store(uint64(rec.Position))
		slot.hash.Store(hash)
	}
	return rec, ok, err
}
