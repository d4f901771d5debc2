package store

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Tx implements graph.Tx for one tenant within a Batch. It is valid as long as the batch is.
type Tx struct {
	View
	batch *Batch
}

var _ graph.Tx = (*Tx)(nil)

// NodeIDTaken reports whether a node has the id, even one under a tombstone.
func (x *Tx) NodeIDTaken(id string) (bool, error) {
	_, ok, err := x.lookUp(kindNodeID, id)
	return ok, err
}

// EdgeIDTaken reports whether an edge has the id, even one under a tombstone.
func (x *Tx) EdgeIDTaken(id string) (bool, error) {
	_, ok, err := x.lookUp(kindEdgeID, id)
	return ok, err
}

// NextPosition allocates the next record sequence number.
func (x *Tx) NextPosition() graph.Position {
	x.batch.system.Position++
	return graph.Position(x.batch.system.Position)
}

func wireOfNode(n *pb.Node) []byte {
	if n.Revision != 0 {
		n = proto.CloneOf(n)
		n.Revision = 0
	}
	return graph.Encode(n)
}

// indexKeys are the index entries of a node. No two are equal.
func indexKeys(t graph.Tenant, r graph.NodeRecord, n *pb.Node) [][]byte {
	typ := byte(n.Type)
	place := graph.Place{Time: graph.Time(n), Position: r.Position}
	attributes := graph.Attributes(n)
	out := make([][]byte, 0, 2+len(attributes))
	out = append(out, appendPlace(append(timePrefix(t), typ), place))
	if r.Session != 0 {
		out = append(out, appendPlace(append(sessionPrefix(t, r.Session), typ), place))
	}
	for _, a := range attributes {
		out = append(out, appendPlace(append(attributePrefix(t, numberOf(a), a.Value), typ), place))
	}
	return append(out, lookupRows(t, r, n)...)
}

func numberOf(a graph.Attribute) byte {
	number, ok := attributeNumber(a.Key)
	if !ok {
		panic("store: no number for attribute " + a.Key)
	}
	return number
}

// PutNode stores a new node with its index entries and counters.
func (x *Tx) PutNode(rec graph.NodeRecord, node *pb.Node) {
	if node.Revision != 0 {
		node = proto.CloneOf(node)
		node.Revision = 0
	}
	t := x.tenant
	typ := node.Type
	rows := x.batch.rows
	buf := &x.batch.buf
	head := appendNodeHead(buf.value, rec, typ)
	row := buf.reuse(graph.Append(head, node))
	x.batch.recordBytes += int64(len(row) - len(head))
	rows.set(buf.position(t, kindNode, rec.Position), row)
	rows.set(buf.id(t, kindNodeID, node.Id), appendNumber(buf.value, uint64(rec.Position)))
	place := graph.Place{Time: graph.Time(node), Position: rec.Position}
	rows.set(buf.time(t, byte(typ), place), nil)
	if rec.Session != 0 {
		rows.set(buf.session(t, rec.Session, byte(typ), place), nil)
	}
	for _, a := range graph.Attributes(node) {
		rows.set(buf.attribute(t, numberOf(a), a.Value, byte(typ), place), nil)
	}
	for _, key := range lookupRows(t, rec, node) {
		rows.set(key, nil)
	}
	x.countNode(rec, typ, 1)
}

func (x *Tx) countNode(rec graph.NodeRecord, typ pb.NodeType, by int64) {
	buf := &x.batch.buf
	x.batch.addCounter(buf.nodes(x.tenant, typ), by)
	if rec.Session != 0 {
		x.batch.addCounter(buf.members(x.tenant, rec.Session, typ), by)
	}
}

// mustDecode decodes a record that this store returned, and panics if it is corrupt.
func (x *Tx) mustDecode(rec graph.NodeRecord) *pb.Node {
	n, err := rec.Node()
	if err != nil {
		panic(fmt.Sprintf("store: tenant %d: %v", x.tenant, err))
	}
	return n
}

// ReplaceNode stores a changed node in place of old and moves its index entries.
func (x *Tx) ReplaceNode(old graph.NodeRecord, modified graph.Revision, node *pb.Node) {
	rec := old
	rec.Modified, rec.Wire = modified, wireOfNode(node)
	key := positionKey(x.tenant, kindNode, old.Position)
	before := x.batch.replace(key, encodeNode(rec, node.Type))
	if before == nil {
		panic("store: replace a missing row: " + Describe(key))
	}
	x.batch.recordBytes += int64(len(rec.Wire)) - recordSize(key, before)
	next := indexKeys(x.tenant, rec, node)
	kept := make(map[string]bool, len(next))
	for _, k := range next {
		kept[string(k)] = true
	}
	was := x.mustDecode(old)
	if graph.EmbeddingText(was) != graph.EmbeddingText(node) {
		x.removeVector(old.Position)
	}
	for _, k := range indexKeys(x.tenant, old, was) {
		if kept[string(k)] {
			delete(kept, string(k))
			continue
		}
		x.batch.rows.remove(k)
	}
	for _, k := range next {
		if kept[string(k)] {
			x.batch.rows.set(k, nil)
		}
	}
}

// RemoveNode removes a node's row, index entries, counters and vector, and a response's invocation counter.
func (x *Tx) RemoveNode(rec graph.NodeRecord) {
	node := x.mustDecode(rec)
	typ := node.Type
	x.removeRow(positionKey(x.tenant, kindNode, rec.Position))
	x.batch.rows.remove(idKey(x.tenant, kindNodeID, node.Id))
	for _, k := range indexKeys(x.tenant, rec, node) {
		x.batch.rows.remove(k)
	}
	x.countNode(rec, typ, -1)
	if !graph.Hidden(typ) || typ == pb.NodeType_NODE_TYPE_MEMORY {
		x.removeVector(rec.Position)
	}
	if typ == pb.NodeType_NODE_TYPE_RESPONSE {
		x.batch.take(positionKey(x.tenant, kindInvocations, rec.Position))
	}
}

// removeRow removes the row of a node or an edge, and panics if it is missing, because the counters would otherwise stay wrong.
func (x *Tx) removeRow(key []byte) {
	before := x.batch.take(key)
	if before == nil {
		panic("store: remove a missing row: " + Describe(key))
	}
	x.batch.recordBytes -= recordSize(key, before)
}

// PutEdge stores a new edge with its adjacency entries and counters.
func (x *Tx) PutEdge(rec graph.EdgeRecord, edge *pb.Edge) {
	if edge.Revision != 0 {
		edge = proto.CloneOf(edge)
		edge.Revision = 0
	}
	rec.Type = edge.Type
	rows, buf := x.batch.rows, &x.batch.buf
	head := appendEdgeHead(buf.value, rec)
	row := buf.reuse(graph.Append(head, edge))
	x.batch.recordBytes += int64(len(row) - len(head))
	rows.set(buf.position(x.tenant, kindEdge, rec.Position), row)
	rows.set(buf.id(x.tenant, kindEdgeID, edge.Id), appendNumber(buf.value, uint64(rec.Position)))
	rows.set(buf.adjacency(x.tenant, kindOut, rec.From, rec.Type, rec.Position), nil)
	rows.set(buf.adjacency(x.tenant, kindIn, rec.To, rec.Type, rec.Position), nil)
	x.countEdge(rec, 1)
}

// RemoveEdge removes an edge's row, adjacency entries and counters.
func (x *Tx) RemoveEdge(rec graph.EdgeRecord) {
	edge, err := rec.Edge()
	if err != nil {
		panic(fmt.Sprintf("store: tenant %d: %v", x.tenant, err))
	}
	x.removeRow(positionKey(x.tenant, kindEdge, rec.Position))
	rows := x.batch.rows
	rows.remove(idKey(x.tenant, kindEdgeID, edge.Id))
	rows.remove(adjacencyKey(x.tenant, kindOut, rec.From, rec.Type, rec.Position))
	rows.remove(adjacencyKey(x.tenant, kindIn, rec.To, rec.Type, rec.Position))
	x.countEdge(rec, -1)
}

// countEdge updates the edge counters. An edge counts once for each session in which it has an endpoint.
func (x *Tx) countEdge(rec graph.EdgeRecord, by int64) {
	b := x.batch
	b.addCounter(b.buf.edges(x.tenant), by)
	if rec.FromSession != 0 {
		b.addCounter(b.buf.touching(x.tenant, rec.FromSession), by)
	}
	if rec.ToSession == 0 || rec.ToSession == rec.FromSession {
		return
	}
	b.addCounter(b.buf.touching(x.tenant, rec.ToSession), by)
	if rec.FromSession != 0 {
		b.addCounter(betweenKey(x.tenant, rec.FromSession, rec.ToSession), by)
	}
}

// PutSession stores the mutable state of a session and maintains the counter of active sessions.
func (x *Tx) PutSession(rec graph.SessionRecord) {
	buf := &x.batch.buf
	key := buf.position(x.tenant, kindState, rec.Position)
	before := x.batch.replace(key, appendState(buf.value, rec))
	x.countActive(key, before, rec.State == graph.SessionActive)
}

// RemoveSession removes the mutable state of a session.
func (x *Tx) RemoveSession(pos graph.Position) {
	key := positionKey(x.tenant, kindState, pos)
	before := x.batch.take(key)
	x.countActive(key, before, false)
}

// PutArchive stores the archival state of a session.
func (x *Tx) PutArchive(pos graph.Position, a *logpb.ArchiveState) {
	x.batch.rows.set(positionKey(x.tenant, kindArchive, pos), encodeSetting(a))
}

// RemoveArchive removes the archival state of a session, if it has one.
func (x *Tx) RemoveArchive(pos graph.Position) { x.batch.take(positionKey(x.tenant, kindArchive, pos)) }

func (x *Tx) countActive(key, before []byte, is bool) {
	was := false
	if before != nil {
		r, err := decodeState(before, 0)
		if err != nil {
			panic(fmt.Sprintf("store: write of %v", withKey(key, err)))
		}
		was = r.State == graph.SessionActive
	}
	switch {
	case is && !was:
		x.batch.addCounter(counterKey(x.tenant, countActive, 0), 1)
	case was && !is:
		x.batch.addCounter(counterKey(x.tenant, countActive, 0), -1)
	}
}

// Invocations is the next invocation_order of a response, 0 at first.
func (x *Tx) Invocations(response graph.Position) (uint32, error) {
	n, err := x.counter(positionKey(x.tenant, kindInvocations, response))
	return uint32(n), err
}

// SetInvocations stores the next invocation_order of a response.
func (x *Tx) SetInvocations(response graph.Position, next uint32) {
	x.batch.rows.set(positionKey(x.tenant, kindInvocations, response), encodeNumber(uint64(next)))
}

// PutTombstone writes a tombstone, which hides a node, or a session and its members, from all later reads. If the tombstone
// exists, PutTombstone updates its sweep progress.
func (x *Tx) PutTombstone(d graph.Tombstone) {
	key, last := x.findTombstone(d)
	if key == nil {
		key = tombstoneKey(x.tenant, last+1)
	}
	x.batch.rows.set(key, encodeTombstone(d))
	delete(x.batch.deleted, x.tenant)
}

// ClearTombstone clears a tombstone.
func (x *Tx) ClearTombstone(d graph.Tombstone) {
	if key, _ := x.findTombstone(d); key != nil {
		x.batch.rows.remove(key)
		delete(x.batch.deleted, x.tenant)
	}
}

// findTombstone returns the key of a tombstone, or nil, and the highest tombstone sequence number in use.
func (x *Tx) findTombstone(d graph.Tombstone) (key []byte, last uint64) {
	err := eachTombstone(x.rows, x.tenant, func(k []byte, other graph.Tombstone) bool {
		p := parser{b: k[tombstoneBytes-8:]}
		last = p.be64()
		if other.Position == d.Position && other.Session == d.Session {
			key = append([]byte(nil), k...)
		}
		return true
	})
	if err != nil {
		panic(fmt.Sprintf("store: tenant %d: read tombstones: %v", x.tenant, err))
	}
	return key, last
}

// NextTombstone returns the oldest tombstone, skipping those of sessions that are being restored.
func (x *Tx) NextTombstone() (next graph.Tombstone, ok bool, err error) {
	err = eachTombstone(x.rows, x.tenant, func(_ []byte, d graph.Tombstone) bool {
		if !d.Restoring {
			next, ok = d, true
		}
		return !ok
	})
	return next, ok, err
}

// Revealed returns the same transaction with a session's tombstone ignored, so that a restore sees its own writes.
func (x *Tx) Revealed(session graph.Position) graph.Tx {
	seen := func() (*tombstones, error) {
		h, err := x.batch.tombstones(x.tenant)
		if err != nil {
			return nil, err
		}
		return h.without(session), nil
	}
	return &Tx{View: View{rows: x.rows, tenant: x.tenant, tombstones: seen}, batch: x.batch}
}

// Unhidden returns a view of the same state that ignores all tombstones.
func (x *Tx) Unhidden() graph.View {
	if x.batch != nil { // the callers remove records, and read their index entries several times
		x.batch.memo.loadsGroups = true
	}
	return &View{rows: x.rows, tenant: x.tenant, tombstones: func() (*tombstones, error) { return &tombstones{}, nil }}
}
