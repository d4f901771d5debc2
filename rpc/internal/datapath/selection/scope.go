package selection

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// MaxListed is the most sessions that are read one by one. For more, it is cheaper to filter the time index.
const MaxListed = 1000

// maxCached bounds the sessions whose test a scope remembers.
const maxCached = 100_000

// A Scope is a view whose walks and node counts cover only the sessions with certain metadata. Its other reads are not
// restricted.
type Scope struct {
	graph.View
	// Masked has the warnings about values that could not be compared.
	Masked   *subject.Lookup
	metadata Metadata
	// listed has all sessions of the scope if isListed is set.
	listed   []graph.Position
	isListed bool
	tested   map[graph.Position]bool
}

// NewScope returns a scope that tests each session when it first meets it.
func NewScope(v graph.View, masked *subject.Lookup, m Metadata) *Scope {
	return &Scope{View: v, Masked: masked, metadata: m, tested: map[graph.Position]bool{}}
}

// SetSessions supplies all sessions of the scope from an index, so that a walk reads only theirs.
func (s *Scope) SetSessions(sessions []graph.Position) {
	s.listed = sessions
	s.isListed = true
}

// A Read is a snapshot with a scope in it. The caller calls Close.
type Read struct {
	State *txn.Snapshot
	Scope *Scope
	// Rows is the derived data of the snapshot, or nil if the read uses no index.
	Rows  *derived.Tx
	Close func()
}

// An Index opens a snapshot, and finds in it the sessions with certain metadata.
type Index func(context.Context, Metadata) (Read, error)

// Omissions returns warnings about the records that were sent the metadata of a selection, but do not show it.
type Omissions func(context.Context, *txn.Snapshot, *derived.Tx, *Selection) ([]string, error)

// Snapshots is what Open needs of a [txn.Engine].
type Snapshots interface {
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
}

// Open begins a read for a call that has waited for its consistency. If the index is nil or not built, the scope gives
// the same answers by scanning.
func Open(ctx context.Context, graphs Snapshots, index Index, m Metadata) (Read, error) {
	if index != nil && len(m) > 0 {
		read, err := index(ctx, m)
		if !errors.Is(err, derived.ErrBehind) {
			return read, err
		}
	}
	st, err := graphs.OpenSnapshot(ctx)
	if err != nil {
		return Read{}, err
	}
	return Read{State: st, Scope: NewScope(st.Graph, st.NewLookup(), m), Close: st.Close}, nil
}

// Contains reports whether the session or memory at a position has the metadata. Position 0 has none.
func (s *Scope) Contains(at graph.Position) (bool, error) {
	if len(s.metadata) == 0 {
		return true, nil
	}
	if ok, known := s.tested[at]; known || at == 0 {
		return ok, nil
	}
	n, err := stored.Decode(s.NodeAt(at))
	if err != nil || n.Node == nil {
		return false, err
	}
	metadata, err := s.Masked.Resolve(s.View, n.Node)
	if len(s.tested) == maxCached {
		clear(s.tested)
	}
	s.tested[at] = s.metadata.Match(s.Masked, metadata)
	return s.tested[at], err
}

// CountNodes implements [graph.View].
func (s *Scope) CountNodes(session graph.Position, t pb.NodeType) (total int64, err error) {
	if len(s.metadata) == 0 {
		return s.View.CountNodes(session, t)
	}
	for e, err := range s.Walk(graph.Walk{Session: session, Type: stored.SessionType}) {
		if err != nil {
			return 0, err
		}
		n, err := s.View.CountNodes(e.Position, t)
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

// Walk implements [graph.View].
func (s *Scope) Walk(w graph.Walk) iter.Seq2[graph.Entry, error] {
	if len(s.metadata) == 0 {
		return s.View.Walk(w)
	}
	entries := s.View.Walk(w)
	if s.isListed && w.Session == 0 {
		entries = s.mergeSessions(w)
	}
	return func(yield func(graph.Entry, error) bool) {
		for e, err := range entries {
			if err != nil {
				yield(e, err)
				return
			}
			ok, err := s.admits(e, w.Attribute)
			if err != nil {
				yield(e, err)
				return
			}
			if ok && !yield(e, nil) {
				return
			}
		}
	}
}

// admits reports whether a node is in the scope and has an attribute, unless that is nil.
func (s *Scope) admits(e graph.Entry, attribute *graph.Attribute) (bool, error) {
	rec, found, err := s.NodeAt(e.Position)
	if err != nil || !found {
		return false, err
	}
	ok, err := s.Contains(rec.Session)
	if err != nil || !ok || attribute == nil {
		return ok, err
	}
	n, err := rec.Node()
	return slices.Contains(graph.Attributes(n), *attribute), err
}

// mergeSessions merges the walks of the listed sessions, without the condition on an attribute. It seeks again for each
// entry, because an open iterator for each session would cost more.
func (s *Scope) mergeSessions(w graph.Walk) iter.Seq2[graph.Entry, error] {
	type head struct {
		graph.Entry
		session graph.Position
	}
	nextLast := func(a, b head) int {
		if w.OldestFirst {
			a, b = b, a
		}
		return txn.ComparePlaces(a.Place, b.Place)
	}
	return func(yield func(graph.Entry, error) bool) {
		var heads []head
		advance := func(session graph.Position, from *graph.Place) bool {
			one := graph.Walk{Session: session, Type: w.Type, After: w.After, Before: w.Before, From: from, OldestFirst: w.OldestFirst}
			for e, err := range s.View.Walk(one) {
				if err != nil {
					yield(e, err)
					return false
				}
				i, _ := slices.BinarySearchFunc(heads, head{e, session}, nextLast)
				heads = slices.Insert(heads, i, head{e, session})
				break
			}
			return true
		}
		for _, session := range s.listed {
			if !advance(session, w.From) {
				return
			}
		}
		for len(heads) > 0 {
			next := heads[len(heads)-1]
			heads = heads[:len(heads)-1]
			if !yield(next.Entry, nil) || !advance(next.session, &next.Place) {
				return
			}
		}
	}
}
