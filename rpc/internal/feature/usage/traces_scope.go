package usage

// This file decides whether a search reads its traces one by one, or filters a time index.

import (
	"errors"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// minListLimit is the initial listLimit of a search.
	minListLimit = 1000
	// A scan for a page estimates its length after firstEstimate rows, and again whenever they have grown by estimateFactor.
	firstEstimate  = 2000
	estimateFactor = 4
	// wholeRange is the length of a scan that does not end with its page.
	wholeRange = math.MaxInt64
)

var errListed = errors.New("the search has listed its traces, and needs no scan")

// findScope lists the selected sessions and their traces, as far as listLimit allows.
func (s *traceSearch) findScope() error {
	if s.SessionID != "" {
		_, at, err := s.sessionByID(s.SessionID)
		if err != nil {
			return err
		}
		ok, err := s.inScope(at)
		if err != nil {
			return err
		}
		if !ok {
			return s.setSessions()
		}
		return s.setSessions(at)
	}
	if len(s.Metadata) == 0 || s.traces != nil {
		return nil
	}
	var sessions []graph.Position
	filter := &SessionFilter{metadata: s.Metadata, started: allTime, active: allTime}
	err := s.eachIndexedSession(s.ctx, filter, nil, func(place graph.Place) (bool, error) {
		ok, err := s.inScope(place.Position) // it remembers the result for a scan, or for another attempt
		if ok {
			sessions = append(sessions, place.Position)
		}
		return len(sessions) <= s.listLimit, err
	})
	if err != nil || len(sessions) > s.listLimit {
		return err
	}
	return s.setSessions(sessions...)
}

// setSessions restricts the search to some sessions, and to their traces if those are few.
func (s *traceSearch) setSessions(sessions ...graph.Position) error {
	slices.Sort(sessions)
	s.inScope = func(at graph.Position) (bool, error) {
		_, found := slices.BinarySearch(sessions, at)
		return found, nil
	}
	if s.traces != nil {
		return nil
	}
	traces := map[traceKey]bool{}
	for _, at := range sessions {
		err := s.eachTraceOf(at, func(trace traceKey) bool {
			traces[trace] = true
			return len(traces) <= s.listLimit
		})
		if err != nil || len(traces) > s.listLimit {
			return err
		}
	}
	s.traces = traces
	return nil
}

// raiseListLimit raises listLimit to the number of traces that cost as much to read one by one as a scan of some rows
// of the search's range.
func (s *traceSearch) raiseListLimit(rows int64) error {
	traces, err := s.countTraces(s.traceHours(), rows)
	s.listLimit = max(s.listLimit, int(traces/traceRowCost))
	return err
}

// countTraces returns the number of traces in some hourly rollups, or limit if they are more.
func (r *Reader) countTraces(hours derived.Range, limit int64) (traces int64, err error) {
	var t totals
	err = r.Rows.Scan(hours, func(_, value []byte) (bool, error) {
		err := t.decode(value)
		traces += t.counters[count]
		return traces < limit, err
	})
	return min(traces, limit), err
}

// rowsPerTrace is a low estimate of what a scan of steps reads for each trace.
const rowsPerTrace = 2

// exceedsBudget reports whether the search has a budget, and a scan of the steps of its range would exceed that.
func (s *traceSearch) exceedsBudget() (bool, error) {
	if s.Rows.Budget == nil {
		return false, nil
	}
	most := s.Rows.Budget.Limit() / rowsPerTrace
	traces, err := s.countTraces(s.traceHours(), most+1)
	return traces > most, err
}

// traceHours returns the rollups of the hours that the search's range touches.
func (s *traceSearch) traceHours() derived.Range {
	return derived.Range{
		Kind: kindTraceHour, From: appendOrdered(nil, bucketOf(s.from.Time, hour)), To: appendOrdered(nil, bucketOf(s.to.Time, hour)+1),
	}
}

// listIfCheaper lists the traces of the selected sessions, if reading them costs less than a scan of some rows.
func (s *traceSearch) listIfCheaper(rows int64) error {
	if s.traces != nil || s.hasRollups() {
		return nil
	}
	tried := s.listLimit
	if err := s.raiseListLimit(rows); err != nil || s.listLimit == tried {
		return err
	}
	return s.findScope()
}

// findByTime scans a time index, or visits the listed traces. If the page of a scan fills too slowly, it abandons the
// scan and lists the traces instead.
func (s *traceSearch) findByTime(kind byte, matches func(value []byte) (bool, error), visit func(*traceRow) error) error {
	if s.traces != nil {
		return s.eachListed(visit)
	}
	var read int64
	listIfSlow := func() error {
		rowsPerMatch := read / int64(len(s.found)+1)
		if err := s.listIfCheaper(rowsPerMatch * int64(s.offset+s.limit+1)); err != nil || s.traces == nil {
			return err
		}
		return errListed
	}
	estimateAt := int64(firstEstimate)
	s.Rows.Budget.Reset()
	err := s.scan(kind, nil, func(value []byte) (bool, error) {
		read++
		if read == estimateAt && s.total == nil {
			estimateAt *= estimateFactor
			if err := listIfSlow(); err != nil {
				return false, err
			}
		}
		return matches(value)
	})
	if err == nil && s.stop != nil && s.total == nil {
		err = listIfSlow()
	}
	if !errors.Is(err, errListed) {
		return err
	}
	s.found = nil
	s.stop = nil
	return s.eachListed(visit)
}
