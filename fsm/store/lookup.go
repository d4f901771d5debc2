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

func isLookup(key []byte) bool {
	return len(key) >= tenantPrefixBytes && class(key) == spaceTenant+kindLookup
}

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

// Lookup implements [graph.View].
func (v *View) Lookup(session graph.Position, prefix []byte) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		v.scanLookups(lookupPrefix(v.tenant, session, prefix), nil, false, yield)
	}
}

// LookupFrom is Lookup across sessions that begins at a key with the prefix.
func (v *View) LookupFrom(prefix, key []byte) iter.Seq2[graph.Position, error] {
	prefix = lookupPrefix(v.tenant, 0, prefix)
	start := lookupPrefix(v.tenant, 0, key)
	return func(yield func(graph.Position, error) bool) { v.scanLookups(prefix, start, false, yield) }
}

// LookupBackward is Lookup across sessions in reverse: by descending key, and then oldest first. If key is not nil, it
// continues after the node with that key and position.
func (v *View) LookupBackward(prefix, key []byte, after graph.Position) iter.Seq2[graph.Position, error] {
	prefix = lookupPrefix(v.tenant, 0, prefix)
	var start []byte
	if key != nil {
		start = be64(lookupPrefix(v.tenant, 0, key), ^uint64(after))
	}
	return func(yield func(graph.Position, error) bool) { v.scanLookups(prefix, start, true, yield) }
}

// scanLookups yields the positions in the rows with a prefix, from start unless that is nil.
func (v *View) scanLookups(prefix, start []byte, reverse bool, yield func(graph.Position, error) bool) {
	if v.rows.lacks(prefix) {
		return
	}
	r := prefixRange(prefix)
	switch {
	case start == nil:
	case reverse:
		r.upper = start
	default:
		r.lower = start
	}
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
