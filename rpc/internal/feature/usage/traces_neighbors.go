package usage

// This file finds the traces on either side of one in a list.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// neighbors has the nearest places above and below the place `of`. Each is nil until a match is found on its side.
type neighbors struct {
	of           graph.Place
	above, below *graph.Place
}

func (n *neighbors) add(p graph.Place) {
	switch side := txn.ComparePlaces(p, n.of); {
	case side > 0 && (n.above == nil || txn.ComparePlaces(p, *n.above) < 0):
		n.above = &p
	case side < 0 && (n.below == nil || txn.ComparePlaces(p, *n.below) > 0):
		n.below = &p
	}
}

// findNeighbors returns the ids of the matches before and after the trace neighbors_of.
func (l *traceListing) findNeighbors() (previous, next string, err error) {
	row, err := l.findTrace(l.req.NeighborsOf)
	if err != nil || row.Position == 0 {
		return "", "", err
	}
	// A client that is confined to some sessions must not learn the place of another session's trace.
	if session, err := l.selectedSession(&row); err != nil || session == 0 {
		return "", "", err
	}
	l.total = nil
	l.neighbors = &neighbors{of: row.Place}
	if l.isRanked() {
		err = l.findRankedNeighbors(&row)
	} else {
		err = l.findNeighborsInTime()
	}
	d := &deriver{view: l.View, err: err}
	idAt := func(p *graph.Place) string {
		if p == nil {
			return ""
		}
		root, _ := d.node(p.Position)
		return d.traceID(p.Position, root)
	}
	previous = idAt(l.neighbors.above)
	next = idAt(l.neighbors.below)
	if l.oldestFirst {
		return next, previous, d.err
	}
	return previous, next, d.err
}

func (l *traceListing) findRankedNeighbors(row *traceRow) (err error) {
	if l.req.OrderBy == "cost" {
		l.neighbors.of.Time, err = l.traceCostRank(row.trace)
	} else {
		var duration time.Duration
		duration, err = l.duration(row)
		l.neighbors.of.Time = duration.Milliseconds()
	}
	if err != nil {
		return err
	}
	return l.findRanked()
}

// findNeighborsInTime reads the time index outwards from the trace, in both directions.
func (l *traceListing) findNeighborsInTime() error {
	of := l.neighbors.of
	for _, upwards := range []bool{true, false} {
		side := *l
		side.oldestFirst = upwards
		side.offset = 0
		side.limit = 0 // a search finds one more than its limit
		if upwards && of.Time >= l.from.Time {
			side.from = graph.Place{Time: of.Time, Position: of.Position + 1}
		} else if !upwards && of.Time < l.to.Time {
			side.to = of
		}
		if txn.ComparePlaces(side.from, side.to) >= 0 {
			continue
		}
		if err := side.find(); err != nil {
			return err
		}
		for _, p := range side.found {
			l.neighbors.add(p)
		}
	}
	return nil
}
