package store

import (
	"encoding/binary"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// kindLookup is the index of lookup keys: session position or 0, key, ^position. Stored: never renumber.
const kindLookup = 0x20

const lookupRowBytes = tenantPrefixBytes + 8 + graph.LookupKeyBytes + 8

var _ graph.LookupView = (*View)(nil)

func lookupPrefix(t graph.Tenant, session graph.Position, key []byte) []byte {
	return append(be64(tenantKey(t, kindLookup, lookupRowBytes-tenantPrefixBytes), uint64(session)), key...)
}

// lookupRows returns the keys of a node's entries in the lookup index.
func lookupRows(t graph.Tenant, r graph.NodeRecord, n *pb.Node) [][]byte {
	if n.Recording == nil {
		return nil
	}
	keys, inSession := graph.LookupKeys(n)
	var scope graph.Position
	if inSession {
		scope = r.Session
	}
	for i, key := range keys {
		keys[i] = be64(lookupPrefix(t, scope, key), ^uint64(r.Position))
	}
	return keys
}

// Lookup implements [graph.LookupView].
func (v *View) Lookup(session graph.Position, prefix []byte) iter.Seq2[graph.Position, error] {
	return v.lookupRange(prefixRange(lookupPrefix(v.tenant, session, prefix)), false)
}

// LookupFrom is Lookup across sessions that begins at a key with the prefix.
func (v *View) LookupFrom(prefix, key []byte) iter.Seq2[graph.Position, error] {
	r := prefixRange(lookupPrefix(v.tenant, 0, prefix))
	r.lower = lookupPrefix(v.tenant, 0, key)
	return v.lookupRange(r, false)
}

// LookupBackward is Lookup across sessions in reverse: by descending key, and then oldest first. If key is not nil, it
// continues after the node with that key and position.
func (v *View) LookupBackward(prefix, key []byte, after graph.Position) iter.Seq2[graph.Position, error] {
	r := prefixRange(lookupPrefix(v.tenant, 0, prefix))
	if key != nil {
		r.upper = be64(lookupPrefix(v.tenant, 0, key), ^uint64(after))
	}
	return v.lookupRange(r, true)
}

func (v *View) lookupRange(r keyRange, reverse bool) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		err := scanIn(v.rows, r, reverse, func(key, _ []byte) (bool, error) {
			if len(key) != lookupRowBytes {
				return false, errNoKey
			}
			if err := v.visit(); err != nil {
				return false, err
			}
			return yield(graph.Position(^binary.BigEndian.Uint64(key[lookupRowBytes-8:])), nil), nil
		})
		if err != nil {
			yield(0, err)
		}
	}
}
