package ownership

// This file selects the records that the search examines.

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxLagBytes bounds the recent writes that a search indexes in memory. If the index lacks more, the search scans.
const maxLagBytes = 16 << 20

// maxCandidates bounds the result of a lookup. Beyond it the search scans, which needs no memory and can be cancelled.
const maxCandidates = 5 * graph.MaxErasedSessions

// A Source yields the candidates of a search in one snapshot: those that the subject index lists or, without the index,
// all records of their type.
type Source struct {
	st   *txn.Snapshot
	rows *derived.Tx // nil for a scan
}

// Open returns a source that uses the index, if that is complete on this node.
func Open(st *txn.Snapshot) (*Source, error) {
	rows, err := Consumer().RowsAt(st.Snapshot, st.Tenant, maxLagBytes)
	return &Source{st, rows}, err
}

// Scan returns a source that does not use the index.
func Scan(st *txn.Snapshot) *Source { return &Source{st: st} }

// Indexed reports whether the source uses the index.
func (s *Source) Indexed() bool { return s.rows != nil }

// SessionsChangedAfter yields at least the sessions that were created, or gained a subject, after a revision.
func (s *Source) SessionsChangedAfter(r graph.Revision) iter.Seq2[stored.Node, error] {
	return s.candidates(stored.SessionType, derived.Range{Kind: kindSession, From: sessionKey(r+1, 0)})
}

// SessionsWith yields at least the sessions that were sent a metadata entry with one of some digests, oldest first.
func (s *Source) SessionsWith(digests []string) iter.Seq2[stored.Node, error] {
	return s.withTerms(stored.SessionType, digests...)
}

// withTerms yields at least the nodes of a type that have one of some terms, oldest first.
func (s *Source) withTerms(t pb.NodeType, terms ...string) iter.Seq2[stored.Node, error] {
	var ranges []derived.Range
	for _, term := range terms {
		ranges = append(ranges, derived.Range{Kind: kindTerm, Prefix: termPrefix(t, hashOf(term))})
	}
	return s.candidates(t, ranges...)
}

// ofKind yields at least the records of a kind that are in no session, oldest first.
func (s *Source) ofKind(t pb.NodeType) iter.Seq2[stored.Node, error] {
	if mayBeMember(t) {
		return s.withTerms(t, outsideTerm)
	}
	return s.all(t)
}

func (s *Source) all(t pb.NodeType) iter.Seq2[stored.Node, error] {
	return stored.Walk(s.st.Graph, graph.Walk{Type: t, OldestFirst: true})
}

func (s *Source) candidates(t pb.NodeType, ranges ...derived.Range) iter.Seq2[stored.Node, error] {
	if !s.Indexed() {
		return s.all(t)
	}
	positions, err := s.listed(ranges)
	if len(positions) > maxCandidates {
		return s.all(t)
	}
	if err != nil {
		return func(yield func(stored.Node, error) bool) { yield(stored.Node{}, err) }
	}
	return stored.At(s.st.Graph, s.oldestFirst(positions))
}

// listed returns the positions in some ranges of the index. It stops when it has more than maxCandidates.
func (s *Source) listed(ranges []derived.Range) (positions []graph.Position, _ error) {
	for _, r := range ranges {
		err := s.rows.Scan(r, func(key, _ []byte) (bool, error) {
			positions = append(positions, positionIn(key))
			return len(positions) <= maxCandidates, nil
		})
		if err != nil {
			return nil, err
		}
	}
	return positions, nil
}

// positionIn returns the position at the end of an index key.
func positionIn(key []byte) graph.Position {
	return graph.Position(binary.BigEndian.Uint64(key[len(key)-8:]))
}

// oldestFirst yields each position of a visible node once, in the order of a scan.
func (s *Source) oldestFirst(positions []graph.Position) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		var places []graph.Place
		for _, at := range positions {
			n, err := stored.Decode(s.st.Graph.NodeAt(at))
			if err != nil {
				yield(0, err)
				return
			}
			if n.Node != nil {
				places = append(places, placeOf(n))
			}
		}
		slices.SortFunc(places, txn.ComparePlaces)
		for _, place := range slices.Compact(places) {
			if !yield(place.Position, nil) {
				return
			}
		}
	}
}

func placeOf(n stored.Node) graph.Place {
	return graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
}
