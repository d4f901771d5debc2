package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Positions only grow, so a cursor finds new nodes and apply records nothing for them. The journal holds the previous
// value of each older node that apply changes. Up to its cursor, a DerivedSet reflects each node as of the node's oldest
// journal entry, or as it is stored if there is none.

// NodeVersion is a node before or after a change.
type NodeVersion struct {
	graph.NodeRecord
	Type pb.NodeType
	// State is the lifecycle state of a session, and 0 for other types.
	State graph.SessionState

	decoded *pb.Node
}

// Node decodes the record once for all consumers, which must not modify the result.
func (v *NodeVersion) Node() (n *pb.Node, err error) {
	if v.decoded == nil {
		v.decoded, err = v.NodeRecord.Node()
	}
	return v.decoded, err
}

// NodeChange is the net effect of writes to one node. Old is nil for a creation, and New for a removal. They are
// equal if the node has only gained or lost its parent, agent or template.
type NodeChange struct {
	Tenant   graph.Tenant
	Position graph.Position
	Old, New *NodeVersion
}

// journal returns the journal rows for the writes of a batch, whose previous values are loaded. commitMu must be held.
func (b *Batch) journal(writes []*write) (rows []*write, err error) {
	var relinked map[graph.Position]bool
	for _, w := range writes {
		var at graph.Position
		value := w.before
		if class(w.key) == spaceTenant+kindEdge {
			at = relinkedNode(w)
			if at == 0 || uint64(at) > b.highest || relinked[at] {
				continue
			}
			if relinked == nil {
				relinked = map[graph.Position]bool{}
			}
			relinked[at], value = true, []byte{rowFormat}
		} else if len(w.before) > 0 && changesNode(w) {
			at = graph.Position(binary.BigEndian.Uint64(w.key[tenantPrefixBytes:]))
		} else {
			continue
		}
		if !b.gen.journaled {
			if _, b.gen.journaled, err = b.live.get(derivedStateKey); err != nil || !b.gen.journaled {
				return nil, withKey(derivedStateKey, err)
			}
		}
		key := slices.Concat(journalPrefix, w.key[1:tenantPrefixBytes-1], be64(nil, uint64(at)), w.key[tenantPrefixBytes-1:tenantPrefixBytes])
		rows = append(rows, &write{key: be64(key, uint64(b.system.revision())), value: value})
	}
	if len(rows) > 0 {
		rows = append(rows, &write{key: journalHeadKey, value: encodeNumber(uint64(b.system.revision()))})
	}
	return rows, nil
}

// changesNode reports whether a write over an existing row changes a node, or the lifecycle state of a session.
func changesNode(w *write) bool {
	switch class(w.key) {
	case spaceTenant + kindNode:
		return true
	case spaceTenant + kindState:
		return w.deleted || !bytes.HasPrefix(w.before, w.value[:2])
	}
	return false
}

// relinkedNode returns the node that gains or loses a parent, an agent or a template by the write of an edge, or 0.
func relinkedNode(w *write) graph.Position {
	row := w.value
	if w.deleted {
		row = w.before
	}
	if len(row) == 0 {
		return 0
	}
	switch e, _ := decodeEdge(row, 0); e.Type { // the digest has refused a corrupt row
	case pb.EdgeType_EDGE_TYPE_HANDLED_BY, pb.EdgeType_EDGE_TYPE_INSTANTIATES, pb.EdgeType_EDGE_TYPE_RESPONDS_TO:
		return e.From
	case pb.EdgeType_EDGE_TYPE_INVOKES:
		return e.To
	default:
		return 0
	}
}

func journalHead(rows reader) (graph.Revision, error) {
	b, ok, err := rows.get(journalHeadKey)
	if err != nil || !ok {
		return 0, withKey(journalHeadKey, err)
	}
	head, err := decodeNumber(b)
	return graph.Revision(head), withKey(journalHeadKey, err)
}

// journalEntry is a journal row: the previous node, the previous state of a session, or neither for a relinked node.
type journalEntry struct {
	tenant   graph.Tenant
	position graph.Position
	node     *NodeVersion
	state    graph.SessionState
}

func (e *journalEntry) read(key, value []byte) (err error) {
	p := parser{b: key[len(journalPrefix):]}
	e.tenant, e.position = graph.Tenant(p.be32()), graph.Position(p.be64())
	kind := p.take(1 + 8)
	if p.end(); p.err != nil {
		return p.err
	}
	if kind[0] == kindEdge {
		return nil
	}
	if kind[0] == kindState {
		r, err := decodeState(value, e.position)
		e.state = r.State
		return err
	}
	e.node = &NodeVersion{}
	e.node.NodeRecord, e.node.Type, err = decodeNode(bytes.Clone(value), e.position)
	return err
}

// Reflects reports whether the derived rows have taken in every journaled change up to a snapshot, which is the batch's
// or the one from which its rows were computed.
func (d *DerivedBatch) Reflects(sn *Snapshot) (bool, error) {
	head, err := journalHead(sn.reader())
	return d.state.drained >= head, err
}

// remnantsWeight is how many bytes of ordinary nodes cost an index about as much as one byte of archived remnants. A block of
// remnants packs the nodes and edges of a session without their texts, and the consumers write rows for each of them.
const remnantsWeight = 16

// indexingCost returns how much a row counts toward the byte limit of a step. n is the node in the row, or nil.
func indexingCost(n *NodeVersion, value []byte) int {
	if n != nil && n.Type == pb.NodeType_NODE_TYPE_ARCHIVED_FACTS {
		return remnantsWeight * len(value)
	}
	return len(value)
}

// TakeChanges removes about maxBytes of entries from the journal, and returns their changes by tenant and position.
func (d *DerivedBatch) TakeChanges(maxBytes int) (changes []NodeChange, err error) {
	if drained, err := d.Reflects(d.sn); err != nil || drained {
		return nil, err
	}
	r, state := prefixRange(journalPrefix), d.state
	if len(state.resume) == 0 {
		state.passBegan = d.sn.System().revision()
	}
	r.lower, state.resume = later(r.lower, state.resume), nil
	var oldest []journalEntry
	err = scan(d.rows.base, r, func(key, value []byte) (bool, error) {
		var e journalEntry
		if err := e.read(key, value); err != nil {
			return false, err
		}
		switch last := len(oldest) - 1; {
		case last >= 0 && oldest[last].tenant == e.tenant && oldest[last].position == e.position:
			if oldest[last].state == 0 { // entries of the node come first, each kind oldest first
				oldest[last].state = e.state
			}
		case maxBytes <= 0:
			state.resume = bytes.Clone(key[:len(key)-1-8])
			return false, nil
		default:
			oldest = append(oldest, e)
		}
		maxBytes -= rowOverheadBytes + indexingCost(e.node, value)
		d.Delete(key)
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	if state.resume == nil {
		state.drained = state.passBegan
	}
	for _, e := range oldest {
		c := NodeChange{Tenant: e.tenant, Position: e.position, Old: e.node}
		if c.New, err = d.sn.NodeVersion(e.tenant, e.position); err != nil {
			return nil, err
		}
		if c.Old != nil && c.New == nil {
			d.removed += len(c.Old.Wire)
		}
		if c.Old == nil && c.New != nil {
			same := *c.New
			c.Old = &same
		}
		if c.Old != nil {
			c.Old.State = e.state
			if e.state == 0 && c.New != nil {
				c.Old.State = c.New.State
			}
			changes = append(changes, c)
		}
	}
	return changes, nil
}

// NodeVersion returns the node at a position, even under a tombstone, or nil.
func (sn *Snapshot) NodeVersion(t graph.Tenant, at graph.Position) (*NodeVersion, error) {
	v := sn.View(t)
	r, typ, ok, err := v.node(at)
	if err != nil || !ok {
		return nil, err
	}
	return v.version(r, typ)
}

func (v *View) version(r graph.NodeRecord, typ pb.NodeType) (*NodeVersion, error) {
	n := &NodeVersion{NodeRecord: r, Type: typ}
	if typ != pb.NodeType_NODE_TYPE_SESSION {
		return n, nil
	}
	state, _, err := v.state(r.Position)
	n.State = state.State
	return n, err
}

// Created returns the nodes of all tenants after a position as creations, by tenant and position, including those under
// a tombstone. It stops after about maxBytes, at the position that it returns.
func (sn *Snapshot) Created(after graph.Position, maxBytes int) (changes []NodeChange, upTo graph.Position, err error) {
	upTo = min(graph.Position(sn.System().Position), after+graph.Position(maxBytes/rowOverheadBytes+1))
	if upTo <= after {
		return nil, after, nil
	}
	err = eachTenant(sn.reader(), func(t graph.Tenant) error {
		v, r := sn.View(t), keyRange{positionKey(t, kindNode, after+1), positionKey(t, kindNode, upTo+1)}
		return scan(v.rows, r, func(key, value []byte) (bool, error) {
			at, err := place(key)
			if err != nil {
				return false, err
			}
			r, typ, err := decodeNode(bytes.Clone(value), graph.Position(at))
			if err != nil {
				return false, err
			}
			n, err := v.version(r, typ)
			changes = append(changes, NodeChange{Tenant: t, Position: r.Position, New: n})
			maxBytes -= indexingCost(n, value)
			if maxBytes <= 0 {
				upTo = r.Position
			}
			return maxBytes > 0, err
		})
	})
	return slices.DeleteFunc(changes, func(c NodeChange) bool { return c.Position > upTo }), upTo, err
}

// EachNodeAfter visits the nodes of a tenant after a position, including those under a tombstone, without copying them. A
// version is valid during the call, and has no State. isComplete is false if the nodes exceed about maxBytes.
func (sn *Snapshot) EachNodeAfter(t graph.Tenant, after graph.Position, maxBytes int, visit func(*NodeVersion) error) (isComplete bool, _ error) {
	r := prefixRange(tenantKey(t, kindNode, 0))
	r.lower = positionKey(t, kindNode, after+1)
	var v NodeVersion
	err := scan(sn.reader(), r, func(key, value []byte) (bool, error) {
		at, err := place(key)
		if err != nil {
			return false, err
		}
		record, typ, err := decodeNode(value, graph.Position(at))
		maxBytes -= max(len(value), rowOverheadBytes)
		if err != nil || maxBytes < 0 {
			return false, withKey(key, err)
		}
		v = NodeVersion{NodeRecord: record, Type: typ}
		return true, visit(&v)
	})
	return maxBytes >= 0, err
}

// HasNodesAfter reports whether a tenant has a node after a position, even under a tombstone.
func (sn *Snapshot) HasNodesAfter(t graph.Tenant, at graph.Position) (found bool, err error) {
	r := prefixRange(tenantKey(t, kindNode, 0))
	r.lower = positionKey(t, kindNode, at+1)
	err = scan(sn.reader(), r, func(_, _ []byte) (bool, error) { found = true; return false, nil })
	return found, err
}

// Tombstones returns the tombstones of a tenant, and a view that ignores them.
func (sn *Snapshot) Tombstones(t graph.Tenant) (list []graph.Tombstone, unhidden graph.View, err error) {
	err = eachTombstone(sn.reader(), t, func(_ []byte, d graph.Tombstone) bool {
		list = append(list, d)
		return true
	})
	return list, (&Tx{View: *sn.View(t)}).Unhidden(), err
}
