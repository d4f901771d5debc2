package remnants

// This file lists and counts archived nodes.

import (
	"cmp"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A blockRange is the nodes of one type in one block.
type blockRange struct {
	*pb.ArchivedRange
	block graph.Position
}

// sessionRanges returns the ranges of a session that have a type, or all for type 0.
func (v *View) sessionRanges(session graph.Position, t pb.NodeType) (ranges []blockRange, err error) {
	if session == 0 || t == stored.SessionType || !v.Any() {
		return nil, nil
	}
	ranges, cached := v.ranges[session]
	if !cached {
		ranges, err = v.readRanges(session)
		if err != nil {
			return nil, err
		}
		const rangeBytes = 32
		v.reserve(rangeBytes * (1 + len(ranges)))
		v.ranges[session] = ranges
	}
	return slices.DeleteFunc(slices.Clone(ranges), func(r blockRange) bool { return t != 0 && r.Type != t }), nil
}

func (v *View) readRanges(session graph.Position) (ranges []blockRange, err error) {
	if state, _, err := v.Session(session); err != nil || state.State != graph.SessionArchived {
		return nil, err
	}
	stub, err := stored.Decode(v.View.NodeAt(session))
	if err != nil {
		return nil, err
	}
	for n, err := range stored.Lookup(v.View, graph.RemnantsKey(stub.GetId())) {
		if err != nil {
			return nil, err
		}
		f := n.Recording.GetArchivedFacts()
		if f.GetCount() == 1 {
			b, err := v.block(n.Record.Position)
			if err != nil {
				return nil, err
			}
			f.Ranges = rangesOf(b.nodes)
		}
		for _, r := range f.GetRanges() {
			ranges = append(ranges, blockRange{r, n.Record.Position})
		}
	}
	return ranges, nil
}

// CountNodes implements [graph.View].
func (v *View) CountNodes(session graph.Position, t pb.NodeType) (int64, error) {
	total, err := v.View.CountNodes(session, t)
	ranges, otherErr := v.sessionRanges(session, t)
	for _, r := range ranges {
		total += r.Count
	}
	return total, cmp.Or(err, otherErr)
}

// Walk implements [graph.View]. Across sessions it covers only archived scores and spans, newest first.
func (v *View) Walk(w graph.Walk) iter.Seq2[graph.Entry, error] {
	acrossSessions := hasTimeTerms(w.Type) && !w.OldestFirst && w.Attribute == nil
	if w.Session == 0 && !acrossSessions || !v.Any() {
		return v.View.Walk(w)
	}
	return func(yield func(graph.Entry, error) bool) {
		m := &merger{Walk: w, view: v, yield: yield}
		if err := m.run(); err != nil {
			yield(graph.Entry{}, err)
		}
	}
}

// A merger merges archived entries into a live walk. It decodes a block only when that may have the next entry.
type merger struct {
	graph.Walk
	view  *View
	yield func(graph.Entry, error) bool
	// pending has decoded entries in the order of the walk.
	pending []graph.Entry
	// What is left to decode: some ranges of the session, or else the blocks from a time term on, unless that is 0.
	ranges []blockRange
	term   uint32
}

func (m *merger) compare(a, b graph.Place) int {
	if m.OldestFirst {
		return txn.ComparePlaces(a, b)
	}
	return txn.ComparePlaces(b, a)
}

// bounds returns the first and the last sort key that a range can have in the walk.
func (m *merger) bounds(r blockRange) (first, last graph.Place) {
	low, high := graph.Place{Time: r.First}, graph.Place{Time: r.Last, Position: math.MaxInt64}
	if m.OldestFirst {
		return low, high
	}
	return high, low
}

func (m *merger) start(r blockRange) graph.Place {
	first, _ := m.bounds(r)
	return first
}

// excludes reports whether the walk has nothing between two times and up to a sort key.
func (m *merger) excludes(from, to int64, last graph.Place) bool {
	tooEarly := m.After != nil && to < *m.After
	tooLate := m.Before != nil && from > *m.Before
	if tooEarly || tooLate {
		return true
	}
	return m.From != nil && m.compare(last, *m.From) <= 0
}

func (m *merger) run() error {
	ranges, err := m.view.sessionRanges(m.Session, m.Type)
	if err != nil {
		return err
	}
	m.ranges = slices.DeleteFunc(ranges, func(r blockRange) bool {
		_, last := m.bounds(r)
		return m.excludes(r.First, r.Last, last)
	})
	slices.SortFunc(m.ranges, func(a, b blockRange) int { return m.compare(m.start(a), m.start(b)) })
	if m.Session == 0 {
		m.term = timeTerm(m.Type, cmp.Or(m.From, &graph.Place{Time: math.MaxInt64}).Time)
	}
	for e, err := range m.view.View.Walk(m.Walk) {
		if err != nil {
			return err
		}
		if m.view.OnlyArchived && e.Type != stored.SessionType {
			continue
		}
		if more, err := m.flush(&e.Place); !more || !m.yield(e, nil) {
			return err
		}
	}
	_, err = m.flush(nil)
	return err
}

// flush yields the archived entries before a sort key, or all if that is nil.
func (m *merger) flush(until *graph.Place) (more bool, err error) {
	for err == nil {
		switch isEmpty := len(m.pending) == 0; {
		case isEmpty && m.term != 0:
			err = m.loadTerm()
		case len(m.ranges) > 0 && (isEmpty || m.compare(m.start(m.ranges[0]), m.pending[0].Place) <= 0):
			err = m.loadRange()
		case isEmpty || until != nil && m.compare(*until, m.pending[0].Place) < 0:
			return true, nil
		case !m.yield(m.pending[0], nil):
			return false, nil
		default:
			m.pending = m.pending[1:]
		}
	}
	return false, err
}

func (m *merger) add(b *block, t pb.NodeType) {
	for i, n := range b.nodes {
		place := graph.Place{Time: graph.Time(n), Position: b.position(i)}
		if n.Type != t || m.excludes(place.Time, place.Time, place) {
			continue
		}
		if m.term == 0 || m.term == timeTerm(t, place.Time) {
			m.pending = append(m.pending, graph.Entry{Place: place, Type: t})
		}
	}
}

func (m *merger) sort() {
	slices.SortFunc(m.pending, func(a, b graph.Entry) int { return m.compare(a.Place, b.Place) })
}

func (m *merger) loadRange() error {
	b, err := m.view.block(m.ranges[0].block)
	if b != nil {
		m.add(b, m.ranges[0].Type)
		m.sort()
	}
	m.ranges = m.ranges[1:]
	return err
}

// A seeker is a view of the store.
type seeker interface {
	LookupFrom(prefix, key []byte) iter.Seq2[graph.Position, error]
}

// loadTerm adds the entries of the next time term that any block has.
func (m *merger) loadTerm() error {
	index, ok := m.view.View.(seeker)
	if !ok {
		return errors.New("walk archived nodes: the view cannot seek in the lookup index")
	}
	from := m.term
	last := timeTerm(m.Type, 0)
	key := graph.RemnantsTermKey(from)
	m.term = 0
	err := m.view.eachBlockAt(index.LookupFrom(key[:len(key)-4], key), func(b *block) bool {
		if i, _ := slices.BinarySearch(b.terms, from); b.terms[i] <= last {
			m.term = b.terms[i]
		}
		return false
	})
	if err != nil || m.term == 0 {
		return err
	}
	err = m.view.eachBlock(m.term, func(b *block) bool {
		m.add(b, m.Type)
		return true
	})
	m.sort()
	m.term++ // after the last term of spans it wraps to 0
	return err
}
