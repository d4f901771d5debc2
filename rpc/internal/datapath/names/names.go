// Package names indexes what identifies sessions and documents. Their nodes share blocks with large texts, so reading
// many of them is slow.
//
// The index is optional: every result is also complete while it is being built, and then comes from the nodes.
package names

import (
	"context"
	"encoding/binary"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// The kinds of rows.
const (
	kindSession  = 0x64 // position → the id and metadata of a session
	kindDocument = 0x65 // the lookup key of its source or id that a document lacks, position
)

const (
	// maxSessionBytes bounds the row of a session. A larger one is read from its node.
	maxSessionBytes = 2 << 10
	// maxLagBytes bounds the recent writes that a reader indexes in memory. If the index lacks more, it is not used.
	maxLagBytes = 16 << 20
)

// Consumer returns the consumer that maintains the index.
func Consumer() derived.Consumer {
	return derived.Consumer{Name: "names", FirstKind: kindSession, LastKind: kindDocument, Version: 1, Optional: true, Apply: apply}
}

func apply(tx *derived.Tx, changes []derived.Change) error {
	digester := keyed.New(keyed.SecretOf(subject.Digester{Key: tx.Secret, Tenant: tx.Tenant}))
	remove := func(kind byte, key, _ []byte) { tx.Delete(kind, key) }
	for _, c := range changes {
		if err := eachRow(digester, c.Old, remove); err != nil {
			return err
		}
		if err := eachRow(digester, c.New, tx.Insert); err != nil {
			return err
		}
	}
	return nil
}

// eachRow visits the rows of a node, which may be nil. A document lacks the lookup key of a name if it was imported
// from another cluster, or if a plugin has changed the name.
func eachRow(digester *keyed.Digester, v *store.NodeVersion, visit func(kind byte, key, value []byte)) error {
	if v == nil || v.Type != stored.SessionType && v.Type != stored.DocumentType {
		return nil
	}
	n, err := v.Node()
	if err != nil {
		return err
	}
	if s := n.GetSession(); s != nil {
		if value := graph.Encode(&pb.Session{Id: s.Id, Metadata: s.Metadata}); len(value) <= maxSessionBytes {
			visit(kindSession, withPosition(nil, v.Position), value)
		}
		return nil
	}
	document := n.GetRecording().GetDocument()
	for _, key := range recorded.DocumentNameKeys(digester, document.GetSource(), document.GetId()) {
		if !stored.HasKey(n, key) {
			visit(kindDocument, withPosition(key, v.Position), nil)
		}
	}
	return nil
}

func withPosition(prefix []byte, at graph.Position) []byte {
	return binary.BigEndian.AppendUint64(prefix, uint64(at))
}

// An Index reads one snapshot, and is valid until that is closed.
type Index struct {
	st   *txn.Snapshot
	rows *derived.Tx // nil while the index is incomplete
}

// Open returns the index of a snapshot.
func Open(st *txn.Snapshot) (*Index, error) {
	rows, err := Consumer().RowsAt(st.Snapshot, st.Tenant, maxLagBytes)
	return &Index{st, rows}, err
}

// IsComplete reports whether this node has built the index.
func (x *Index) IsComplete() bool { return x.rows != nil }

// Session returns at least the id and metadata of the session at a position, or nil. The caller checks for tombstones.
// It is fastest in the order of positions.
func (x *Index) Session(at graph.Position) (session *pb.Session, err error) {
	if x.IsComplete() {
		err = x.rows.Scan(derived.Range{Kind: kindSession, Prefix: withPosition(nil, at)}, func(_, value []byte) (bool, error) {
			session = &pb.Session{}
			return false, proto.Unmarshal(value, session)
		})
	}
	if err != nil || session != nil {
		return session, err
	}
	n, err := stored.Decode(x.st.Graph.NodeAt(at))
	return n.GetSession(), err
}

// maxGap is the number of rows that cost as much to skip as a seek.
const maxGap = 16

// EachSession is Session for some sorted positions, and leaves out the absent ones. Neighbors share one scan.
func (x *Index) EachSession(ctx context.Context, sorted []graph.Position, visit func(graph.Position, *pb.Session)) error {
	for len(sorted) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		read, err := x.scanSessions(sorted, visit)
		if err != nil {
			return err
		}
		if read == 0 { // the first has no row
			session, err := x.Session(sorted[0])
			if err != nil {
				return err
			}
			if session != nil {
				visit(sorted[0], session)
			}
		}
		sorted = sorted[max(1, read):]
	}
	return nil
}

// scanSessions visits the first of some sorted positions, up to a gap or one without a row, and returns their number.
func (x *Index) scanSessions(sorted []graph.Position, visit func(graph.Position, *pb.Session)) (read int, err error) {
	if !x.IsComplete() {
		return 0, nil
	}
	skipped := 0
	err = x.rows.Scan(derived.Range{Kind: kindSession, From: withPosition(nil, sorted[0])}, func(key, value []byte) (bool, error) {
		at := graph.Position(binary.BigEndian.Uint64(key))
		if at != sorted[read] {
			skipped++
			return at < sorted[read] && skipped < maxGap, nil
		}
		session := &pb.Session{}
		if err := proto.Unmarshal(value, session); err != nil {
			return false, err
		}
		visit(at, session)
		read++
		skipped = 0
		return read < len(sorted), nil
	})
	return read, err
}

// UnkeyedDocuments yields at least the live documents that have one of some names as their source or id, and lack its
// lookup key. Without a complete index, it yields all documents.
func (x *Index) UnkeyedDocuments(names ...string) iter.Seq2[stored.Node, error] {
	if !x.IsComplete() {
		return stored.Walk(x.st.Graph, graph.Walk{Type: stored.DocumentType})
	}
	return stored.At(x.st.Graph, func(yield func(graph.Position, error) bool) {
		more := true
		for _, name := range names {
			for _, key := range recorded.DocumentKeys(x.st, name) {
				err := x.rows.Scan(derived.Range{Kind: kindDocument, Prefix: key}, func(row, _ []byte) (bool, error) {
					more = yield(graph.Position(binary.BigEndian.Uint64(row[len(key):])), nil)
					return more, nil
				})
				if err != nil && more {
					yield(0, err)
				}
				if err != nil || !more {
					return
				}
			}
		}
	})
}
