package store

import (
	"bytes"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// nearPositions is the largest distance between positions for which a cursor is used. nearSteps is how many rows
	// the cursor steps over before it seeks. A prompt takes four positions, but edge rows are in another key range.
	nearPositions = 32
	nearSteps     = 8
)

// nodeReader reads nearby rows with a cursor. A step to the next row costs about a tenth of a point lookup.
type nodeReader struct {
	view    *View
	cursor  cursor // nil until two positions were near each other
	reverse bool
	placed  bool // cursor is positioned on a row
	last    graph.Position
}

var _ graph.NodeReader = (*nodeReader)(nil)

// EachNode visits all nodes in the order of their rows until visit returns false. That is several times cheaper than a
// walk, because it reads no index and each block once. The record's Wire is valid only during the visit.
func (v *View) EachNode(visit func(graph.NodeRecord, pb.NodeType) bool) error {
	h, err := v.tombstones()
	if err != nil {
		return err
	}
	return scan(v.rows, prefixRange(tenantKey(v.tenant, kindNode, 0)), func(key, value []byte) (bool, error) {
		at, err := place(key)
		if err != nil {
			return false, err
		}
		r, typ, err := decodeNode(value, graph.Position(at))
		if err != nil {
			return false, err
		}
		return h.hidesNode(r) || visit(r, typ), v.visit()
	})
}

// NodeReader reads nodes by position.
func (v *View) NodeReader() graph.NodeReader { return &nodeReader{view: v} }

// Close releases the cursor.
func (r *nodeReader) Close() {
	if r.cursor != nil {
		r.cursor.close()
		r.cursor = nil
	}
}

// NodeAt finds a node by its position; what it returns is valid until the next call.
func (r *nodeReader) NodeAt(pos graph.Position) (graph.NodeRecord, bool, error) {
	last := r.last
	r.last = pos
	if last == 0 || max(last, pos)-min(last, pos) > nearPositions {
		return r.view.NodeAt(pos)
	}
	key := positionKey(r.view.tenant, kindNode, pos)
	b, err := r.near(key, pos < last)
	if err != nil || b == nil {
		return graph.NodeRecord{}, false, withKey(key, err)
	}
	rec, _, err := decodeNode(b, pos)
	if err != nil {
		return graph.NodeRecord{}, false, withKey(key, err)
	}
	return r.view.visibleNode(rec)
}

// near moves the cursor to a key and returns its value, nil when there is none.
func (r *nodeReader) near(key []byte, reverse bool) ([]byte, error) {
	if r.cursor == nil || r.reverse != reverse {
		r.Close()
		c, err := r.view.rows.open(prefixRange(tenantKey(r.view.tenant, kindNode, 0)), reverse)
		if err != nil {
			return nil, err
		}
		r.cursor = c
		r.reverse = reverse
		r.placed = false
	}
	order := r.step(key)
	if order < 0 {
		to := key
		if reverse {
			to = extend(key, 0)
		}
		r.placed = r.cursor.seek(to)
		order = 1
		if r.placed {
			order = bytes.Compare(r.cursor.key(), key)
		}
	}
	if err := r.cursor.err(); err != nil || order != 0 {
		return nil, err
	}
	return r.cursor.value()
}

// step advances up to nearSteps rows. It returns 0 if it finds key, a positive number if key is absent, and a negative
// number if a seek is needed.
func (r *nodeReader) step(key []byte) int {
	for steps := range nearSteps {
		if !r.placed {
			return -1
		}
		order := bytes.Compare(r.cursor.key(), key)
		if r.reverse {
			order = -order
		}
		switch {
		case order == 0, order > 0 && steps > 0:
			return order
		case order > 0:
			return -1
		}
		r.placed = r.cursor.next()
	}
	return -1
}
