package usage

// This file selects by application. A node is marked if it was stored with an indexed service (feature level 6). Only
// the rows of marked nodes have a service; the service of other nodes is read from the graph.

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxUnmarkedCalls bounds the calls whose nodes are read for a total that rollups would otherwise answer.
const maxUnmarkedCalls = 25_000

const unmarkedWarning = "over %d calls in this range are imported chats or older than feature level 6, and count as calls without " +
	"a service; shorten the time range to have their services read"

// lacksService reports whether the service of a cell is unknown. It is false for the score of a session, which never
// has a service.
func (c *cell) lacksService() bool { return !c.isMarked && c.kind != sessionScore }

// readService fills in the service of an entry that lacks it. An unmarked span has no stored service, so it takes the
// service of the first call in its trace.
func (r *Reader) readService(e *entry) (err error) {
	if !e.lacksService() {
		return nil
	}
	call := e.call
	if e.kind != chatCall && e.kind != callScore {
		row, err := r.traceRow(e.trace)
		if err != nil {
			return err
		}
		call = row.firstCall
	}
	e.isMarked = true
	e.service, err = r.serviceAt(call)
	return err
}

func (r *Reader) serviceAt(call graph.Position) (string, error) {
	n, _, err := nodeAt(r.View, call)
	return stored.Call(n).GetService(), err
}

// decodeServices returns the sorted names in the services of a trace's row.
func decodeServices(encoded string) []string {
	all := slices.Compact(slices.Sorted(slices.Values(cell{tags: encoded}.tagList())))
	return slices.DeleteFunc(all, func(service string) bool { return service == "" })
}

// servicesOf returns the sorted services that the steps of a trace name. Without a marked step, it reads the first calls.
func (r *Reader) servicesOf(row *traceRow) ([]string, error) {
	if row.services != "" {
		return decodeServices(row.services), nil
	}
	services := map[string]bool{}
	read := 0
	err := scanRows(r.Rows, derived.Range{Kind: kindTracePart, Prefix: row.trace.part(partFirstCall)}, func(key, _ []byte) (bool, error) {
		service, err := r.serviceAt(lastPosition(key))
		services[service] = true
		read++
		return read < maxPartEntries, err
	})
	return sortedNames(services), err
}

// hasService reports whether the filter by service selects a trace that has these services.
func (s *traceSearch) hasService(services []string) bool {
	if len(services) == 0 {
		return s.Labels.MatchService("")
	}
	return slices.ContainsFunc(services, s.Labels.MatchService)
}

// addServiceTerm lets the index find the sessions of a service, unless it would miss unmarked ones.
func (r *Reader) addServiceTerm(ctx context.Context, f *SessionFilter) error {
	if f.service == nil || *f.service == "" {
		return nil
	}
	hasUnmarked, err := r.hasCell(ctx, (*cell).lacksService)
	if !hasUnmarked {
		f.labels = append(f.labels, serviceTerm(*f.service))
	}
	return err
}

// sessionHasService reports whether a session has a call or a failed step of a service. It returns true if service is
// nil.
func (r *Reader) sessionHasService(ctx context.Context, session graph.Position, service *string) (found bool, err error) {
	if service == nil {
		return true, nil
	}
	err = r.scanEntries(ctx, derived.Range{Kind: kindContribution, Prefix: sessionKey(session)}, func(e *entry) (bool, error) {
		if e.class() == scoreClass || e.class() == toolClass || e.isClientAside() {
			return true, nil
		}
		err := r.readService(e)
		found = e.service == *service
		return !found, err
	})
	return found, err
}

// unmarkedRows are the rows without a service that a query by service has read.
type unmarkedRows struct {
	// While isDeferred is set, the rows are only counted. Afterwards their entries are read (isReading), unless they
	// are too many (isOverLimit).
	isDeferred, isReading, isOverLimit bool
	days                               map[int64]bool
	calls                              int64
}

func (u *unmarkedRows) add(c *cell, dayBucket int64, t *totals) {
	if u.days == nil {
		u.days = map[int64]bool{}
	}
	u.days[dayBucket] = true
	if c.class() == callClass {
		u.calls += t.counters[count]
	}
}

// readUnmarked adds the entries of the deferred rows.
func (a *aggregation) readUnmarked(ctx context.Context) error {
	a.unmarked.isReading = true
	clear(a.targets)
	if a.selected.SessionID != "" || len(a.selected.Metadata) > 0 { // their entries are read by session, not by day
		return a.readEntries(ctx, a.span)
	}
	for dayBucket := range a.unmarked.days {
		whole := span{bucketStart(dayBucket, day), bucketStart(dayBucket+1, day)}
		if err := a.readEntries(ctx, whole.intersect(a.span)); err != nil {
			return err
		}
	}
	return nil
}
