package usage

// This file finds a page of traces or of their steps.

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A traceRequest is a ListTracesRequest or a ListSpansRequest.
type traceRequest interface {
	proto.Message
	GetPageToken() string
	GetOffset() int32
	GetWithTotal() bool
}

// A traceSearch collects the places of a page, from the time index or from a few traces.
type traceSearch struct {
	*Reader
	*selection.Selection
	ctx    context.Context
	tokens txn.Tokens
	// cursor is nil on the first page. newest is the last position of the graph, and newestBefore is what it was at the
	// previous page.
	cursor               *graph.Place
	newest, newestBefore graph.Position
	// inScope reports whether a session is selected. traces, unless it is nil, has all traces that can match.
	inScope func(graph.Position) (bool, error)
	traces  map[traceKey]bool
	// listLimit is the most sessions and traces that are read one by one. For more, it is cheaper to filter the time index.
	listLimit int
	// The page lies in [from, to), after offset matches.
	from, to      graph.Place
	offset, limit int
	oldestFirst   bool

	found []graph.Place
	// starts is nil if the order is by time. Otherwise places and cursors have a rank as their Time, and starts has the
	// start time of each place in found.
	starts map[graph.Position]int64
	// next is the cursor of the next page, once tracePage has found that there is one.
	next *graph.Place
	// stop, unless it is nil, is the last place that the budget let the search read, before its page was full.
	stop *graph.Place
	// total is nil unless the matches are counted. isLowerBound is set if the budget ended the count.
	total        *int64
	isLowerBound bool
	// inputs is nil until sourcesOf needs it.
	inputs *provenance.InputReader
}

// begin applies a request, and restricts the search to some trace ids if there are any.
func (s *traceSearch) begin(st *txn.Snapshot, req traceRequest, ids []string) (err error) {
	if req.GetOffset() < 0 {
		return graph.Invalidf("offset", "is %d, must not be negative", req.GetOffset())
	}
	if s.Selection, err = selection.Of(req); err != nil {
		return err
	}
	if _, err := spanOf("", s.Time); err != nil {
		return err
	}
	earliest, err := s.earliestStart(s.Arrival)
	if err != nil {
		return err
	}
	s.from = graph.Place{Time: max(s.Time.From, min(earliest, s.Time.To))}
	s.to = graph.Place{Time: s.Time.To}
	s.tokens = st.PageTokens(req, "offset", "with_total", "with_graph", "neighbors_of")
	s.newest = graph.Position(st.System().Position)
	if err := s.readToken(req.GetPageToken()); err != nil {
		return err
	}
	switch cursor := s.cursor; {
	case cursor == nil:
		s.offset = int(req.GetOffset())
		if req.GetWithTotal() {
			s.total = new(int64)
		}
	case s.isRanked():
	case s.oldestFirst && cursor.Time >= s.from.Time:
		s.from = graph.Place{Time: cursor.Time, Position: cursor.Position + 1}
	case !s.oldestFirst && cursor.Time < s.to.Time:
		s.to = *cursor
	}
	if len(ids) > 0 {
		s.traces = map[traceKey]bool{}
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		row, err := s.findTrace(id)
		if err != nil {
			return err
		}
		s.traces[row.trace] = true
	}
	s.lookup = *st.NewLookup()
	s.inScope = selection.NewScope(s.View, &s.lookup, s.Metadata).Contains
	s.listLimit = minListLimit
	return s.findScope()
}

func (s *traceSearch) isRanked() bool { return s.starts != nil }

// mayHaveMoved reports whether the search continues from a time, and the graph has grown since the previous page.
func (s *traceSearch) mayHaveMoved() bool {
	return s.cursor != nil && !s.isRanked() && s.newest != s.newestBefore
}

func (s *traceSearch) token(next *graph.Place) string {
	if next == nil {
		return ""
	}
	return s.tokens.SignBytes(appendNumber(placeKey(*next), int64(s.newest)))
}

func (s *traceSearch) readToken(token string) error {
	if token == "" {
		return nil
	}
	raw, err := s.tokens.VerifyBytes(token)
	if err != nil {
		return err
	}
	d := decoder{rest: raw}
	s.cursor = &graph.Place{Time: d.ordered(), Position: graph.Position(d.ordered())}
	s.newestBefore = d.position()
	return d.err
}

// traceRow returns the row of a trace, or the zero row if there is no such trace.
func (r *Reader) traceRow(key traceKey) (traceRow, error) {
	value, err := r.Rows.Get(kindTrace, key[:])
	if err != nil {
		return traceRow{}, err
	}
	return decodeTraceRow(value)
}

// findTrace is traceRow for an id, whose hex digits may be in either case.
func (r *Reader) findTrace(id string) (traceRow, error) {
	row, err := r.traceRow(traceKeyOf(id))
	if err != nil || row.Position != 0 {
		return row, err
	}
	return r.traceRow(traceKeyOf(strings.ToLower(id)))
}

// eachTraceOf visits the traces that have a step in a session.
func (r *Reader) eachTraceOf(session graph.Position, visit func(traceKey) (more bool)) error {
	prefix := sessionKey(session)
	return r.Rows.Scan(derived.Range{Kind: kindSessionTrace, Prefix: prefix}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		more := visit(d.traceKey())
		return more, d.err
	})
}

// eachSessionOf visits the sessions that have a step of a trace.
func (r *Reader) eachSessionOf(trace traceKey, visit func(graph.Position) (more bool, err error)) error {
	return scanRows(r.Rows, derived.Range{Kind: kindTracePart, Prefix: trace.part(partSessions)}, func(key, _ []byte) (bool, error) {
		return visit(lastPosition(key))
	})
}

// sessionsOf returns the sessions that have a step of a trace.
func (r *Reader) sessionsOf(row *traceRow) (sessions []graph.Position, err error) {
	if !row.hasSeveralSessions {
		return []graph.Position{row.session}, nil
	}
	err = r.eachSessionOf(row.trace, func(at graph.Position) (bool, error) {
		sessions = append(sessions, at)
		return true, nil
	})
	return sessions, err
}

// selectedSession returns a session of a trace that is selected, preferably its main one, or 0.
func (s *traceSearch) selectedSession(row *traceRow) (found graph.Position, err error) {
	visit := func(at graph.Position) (more bool, err error) {
		ok, err := s.inScope(at)
		if ok {
			found = at
		}
		return !ok, err
	}
	more, err := visit(row.session)
	if more && err == nil && row.hasSeveralSessions {
		err = s.eachSessionOf(row.trace, visit)
	}
	return found, err
}

func (s *traceSearch) hasLabels(row *traceRow) (bool, error) {
	ok := s.Labels.IsZero() || s.Labels.Match(row.environment, row.release, cell{tags: row.tags}.tagList())
	if !ok || s.Labels.Service == nil {
		return ok, nil
	}
	services, err := s.servicesOf(row)
	return s.hasService(services), err
}

// eachListed visits the rows of s.traces, in the order of their keys, so that no block is read twice.
func (s *traceSearch) eachListed(visit func(*traceRow) error) error {
	for _, key := range slices.SortedFunc(maps.Keys(s.traces), func(a, b traceKey) int { return bytes.Compare(a[:], b[:]) }) {
		row, err := s.traceRow(key)
		if err == nil && row.Position != 0 {
			err = visit(&row)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scan reads an index whose keys are a prefix and a place, and keeps as many matches as the page can need. The budget ends
// only the scan of a whole index, and not within the offset, which a token cannot carry.
func (s *traceSearch) scan(kind byte, prefix []byte, matches func(value []byte) (bool, error)) error {
	rows := derived.Range{
		Kind: kind, Prefix: prefix, Reverse: !s.oldestFirst,
		From: slices.Concat(prefix, placeKey(s.from)), To: slices.Concat(prefix, placeKey(s.to)),
	}
	needed := s.offset + s.limit + 1
	return scanRows(s.Rows, rows, func(key, value []byte) (bool, error) {
		ok, err := matches(value)
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return false, err
		}
		d := decoder{rest: key[len(prefix):]}
		place := graph.Place{Time: d.ordered(), Position: lastPosition(key)}
		if ok {
			s.count()
		}
		if ok && needed > 0 {
			s.found = append(s.found, place)
			needed--
		}
		if needed == 0 && s.total == nil {
			return false, nil
		}
		isWithinOffset := len(s.found) < s.offset
		if prefix != nil || s.Rows.Budget.Next() || isWithinOffset {
			return true, nil
		}
		s.isLowerBound = s.isLowerBound || s.total != nil
		if needed > 0 {
			s.stop = new(place)
		}
		return false, nil
	})
}

// stoppedEarly reports whether the budget has ended the page of tracePage.
func (s *traceSearch) stoppedEarly() bool { return s.next != nil && s.next == s.stop }

func (s *traceSearch) count() {
	if s.total != nil {
		*s.total++
	}
}

// covered returns the times that the page and its total cover.
func (s *traceSearch) covered(req traceRequest) span {
	switch {
	case s.isRanked(), s.cursor == nil && req.GetWithTotal():
		return allTime
	case s.oldestFirst:
		return pageSpan("time", s.next, s.cursor)
	}
	return pageSpan("time", s.cursor, s.next)
}

// crossedWarnings warns if an archival or a restore may have moved rows of a time index across the cursor. Of the rows that
// tie with the cursor and have a new position, the lowest is a live one if there is any, and the highest was archived last.
func (s *traceSearch) crossedWarnings(kind byte) (warnings []string, err error) {
	if !s.mayHaveMoved() {
		return nil, nil
	}
	from := placeKey(graph.Place{Time: s.cursor.Time, Position: s.newestBefore + 1})
	to := placeKey(graph.Place{Time: s.cursor.Time, Position: math.MaxInt64})
	for _, reverse := range []bool{false, true} {
		err := s.Rows.Scan(derived.Range{Kind: kind, From: from, To: to, Reverse: reverse}, func(key, _ []byte) (bool, error) {
			d := decoder{rest: key}
			row := graph.Place{Time: d.ordered(), Position: graph.Position(d.ordered())}
			if remnants.MayHaveCrossed(row, *s.cursor, s.newestBefore) {
				warnings = []string{remnants.CrossedWarning}
			}
			return false, d.err
		})
		if err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// tracePage describes the page of a search from the rows of a time index, and returns the token of the next.
func tracePage[M proto.Message](s *traceSearch, kind byte, describe func(value []byte) (M, error)) ([]M, string, error) {
	slices.SortFunc(s.found, txn.ComparePlaces)
	if !s.oldestFirst {
		slices.Reverse(s.found)
	}
	page := txn.NewPage[M](s.ctx, s.limit)
	for _, place := range s.found[min(len(s.found), s.offset):] {
		inIndex := place
		if s.isRanked() {
			inIndex.Time = s.starts[place.Position]
		}
		value, err := s.Rows.Get(kind, placeKey(inIndex))
		if err != nil {
			return nil, "", err
		}
		m, err := describe(value)
		if err != nil {
			return nil, "", err
		}
		if added, err := page.Add(m, place); !added {
			s.next = page.Next
			return page.Items, s.token(page.Next), err
		}
	}
	s.next = s.stop
	return page.Items, s.token(s.stop), nil
}

func checkOutcome(outcome string) error {
	if outcome == stored.Succeeded || outcome == stored.Failed || slices.Contains(interruptions, outcome) {
		return nil
	}
	return graph.Invalidf("outcome", "%.64q is unknown; use succeeded, failed, paused or abandoned", outcome)
}
