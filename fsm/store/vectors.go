package store

import (
	"encoding/binary"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// kindVector is the embedding of a node: its position. Stored: never renumber.
const kindVector = 0x40

// Vector is the embedding of a node. It is removed with the node, and when the node's text changes.
type Vector struct {
	Position graph.Position
	Model    uint64
	// Values has one int8 for each dimension. It is empty if the model refused the text.
	Values []byte
}

func (v Vector) encode() []byte { return append(be64([]byte{rowFormat}, v.Model), v.Values...) }

func decodeVector(key, value []byte) (Vector, error) {
	at, err := place(key)
	if err != nil {
		return Vector{}, err
	}
	p := parser{b: value}
	p.format(rowFormat)
	v := Vector{Position: graph.Position(at), Model: p.be64(), Values: p.rest()}
	return v, p.err
}

// PutVector stores the vector of an existing node, in place of any that it has.
func (x *Tx) PutVector(v Vector) {
	x.batch.replace(positionKey(x.tenant, kindVector, v.Position), v.encode())
}

func (x *Tx) removeVector(at graph.Position) { x.batch.take(positionKey(x.tenant, kindVector, at)) }

// Vector returns the vector of a node, even of one under a tombstone.
func (v *View) Vector(at graph.Position) (Vector, bool, error) {
	key := positionKey(v.tenant, kindVector, at)
	value, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return Vector{}, false, withKey(key, err)
	}
	vector, err := decodeVector(key, value)
	return vector, err == nil, withKey(key, err)
}

// Vectors calls fn with the vectors of the tenant, newest node first, until it returns false. They include those of
// nodes under a tombstone, and are valid only during the call.
func (v *View) Vectors(fn func(Vector) bool) error {
	c, err := v.rows.open(prefixRange(tenantKey(v.tenant, kindVector, 0)), true)
	if err != nil {
		return err
	}
	defer c.close()
	for ok := c.first(); ok; ok = c.next() {
		if err := v.visit(); err != nil {
			return err
		}
		value, err := c.value()
		var vector Vector
		if err == nil {
			vector, err = decodeVector(c.key(), value)
		}
		if err != nil || !fn(vector) {
			return withKey(c.key(), err)
		}
	}
	return c.err()
}

func (w *recordWalk) vector(t graph.Tenant, key, value []byte) error {
	v, err := decodeVector(key, value)
	if err != nil {
		return err
	}
	w.record.Record = &logpb.StateRecord_Vector{Vector: &logpb.StateVector{
		Tenant: uint32(t), Position: uint64(v.Position), Model: v.Model, Values: v.Values,
	}}
	return w.fn(&w.record)
}

func (l *Load) vector(r *logpb.StateVector) error {
	key := positionKey(graph.Tenant(r.Tenant), kindVector, graph.Position(r.Position))
	return l.placed(key, r.Position, Vector{Model: r.Model, Values: r.Values}.encode())
}

func (c *check) vector(key, value []byte) {
	v, err := decodeVector(key, value)
	if err != nil {
		c.fault(FaultValue, key, "%v", err)
		return
	}
	if c.later {
		return
	}
	t := graph.Tenant(binary.BigEndian.Uint32(key[1:]))
	if _, ok, err := c.sn.reader().get(positionKey(t, kindNode, v.Position)); err != nil {
		c.fault(FaultRead, key, "%v", err)
	} else if !ok {
		c.fault(FaultStray, key, "exists, but its node does not")
	}
}
