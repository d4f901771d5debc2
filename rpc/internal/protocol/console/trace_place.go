package console

// This file steps through the traces that an address selects.

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"strings"
)

// A tracePlace is where a trace lies among the selected ones.
type tracePlace struct {
	// Previous and Next are arguments of [visit.Step]. Each is nil if there is no such page.
	Previous, Next url.Values
	// Position counts from 1, and is 0 outside a review. Total is 0 if it is unknown.
	Position, Total int
}

// Progress returns the share of the traces that precede this one.
func (p tracePlace) Progress() float64 { return min(1, ratio(p.Position-1, p.Total)) }

// addNeighbors goes by the trace and not by its position, so neither a new trace nor a saved score makes a step skip one.
func (c *console) addNeighbors(v *visit, p *tracePlace, traceID string) error {
	req, err := c.traceFilter(v)
	if err != nil {
		return err
	}
	req.OrderBy = v.Param("order_by")
	req.NeighborsOf = traceID
	reply, err := c.traces.ListTraces(v.ctx, req)
	if err != nil {
		return err
	}
	to := func(id string, position int) url.Values {
		query := traceQuery(v)
		query.Set("trace", id)
		query.Set("criteria", v.Param("criteria"))
		if p.Position > 0 {
			query.Set("seen", fmt.Sprint(max(0, position-1)))
			query.Set("of", fmt.Sprint(p.Total))
		}
		return query
	}
	if id := cmp.Or(v.Param("previous"), reply.PreviousTraceId); id != "" {
		p.Previous = to(id, p.Position-1)
	}
	if reply.NextTraceId == "" && p.Position == 0 {
		return nil
	}
	p.Next = to(reply.NextTraceId, p.Position+1)
	if reply.NextTraceId == "" {
		p.Next.Set("done", "1")
	}
	if len(req.Score) > 0 { // a score may take this trace out of the filter
		p.Next.Set("previous", traceID)
	}
	return nil
}

// Step returns the relative URL of the trace that a query names as `trace`. A review stays a review.
func (v *visit) Step(query url.Values) string {
	if v.r.PathValue("id") == "" {
		return figures{filters: query}.To("review")
	}
	rest := maps.Clone(query)
	rest.Del("trace")
	return strings.TrimSuffix(figures{filters: rest}.To(link("traces", query.Get("trace"))), "?")
}
