package extract

// This file has the rules for a fact that the user's words limit in time.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// maxLimitYears bounds how long after its message a fact may end.
const maxLimitYears = 100

// isLimited reports whether the model has given a fact an end, which may be unusable.
func (f fact) isLimited() bool { return f.Until != nil && f.Until != "" }

// end returns the last second, in UTC, of the last day of a fact. ok is false unless that is a date from the day of its
// message on.
func (f fact) end(prompt *pb.Node) (end time.Time, ok bool) {
	text, _ := f.Until.(string)
	day, err := time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))])
	end = day.Add(24*time.Hour - time.Second)
	said := time.Unix(0, graph.Time(prompt)).Truncate(time.Second)
	return end, err == nil && !end.Before(said) && end.Before(said.AddDate(maxLimitYears, 0, 0))
}

// setEnd stores the end of a fact in its memory. Call it after the plugins, which could take a date for a phone number.
func (r *run) setEnd(p *proposal) {
	delete(p.put.Metadata, stored.ValidUntilMetadata) // a session may have an entry of that name
	if end, ok := p.end(p.source); ok {
		p.put.Metadata[stored.ValidUntilMetadata] = end.Format(time.RFC3339)
	} else if p.isLimited() {
		r.warn("a fact from message " + p.source.Id + " has no end and replaces no lasting memory, because the model's end is not a usable date")
	}
}

// lastDay returns the date on which a memory ends, or "".
func lastDay(m *pb.Memory) string {
	if end, ok := memory.ValidUntil(m); ok {
		return end.UTC().Format(time.DateOnly)
	}
	return ""
}

// mayReplace reports whether a fact may supersede a memory. If a limited fact replaced a lasting or a pinned one, neither
// would be left after its end. A JSON value may hold more than the fact.
func (f fact) mayReplace(old *pb.Memory) bool {
	if old.GetJson() != "" {
		return false
	}
	return !f.isLimited() || lastDay(old) != "" && !old.GetPinned()
}

// applyEnd makes a restatement with another end the successor of the known memory, so that it has the new message as its
// source. It also takes from a limited fact what only a lasting one may do.
func (c *candidate) applyEnd() {
	if lastDay(c.known) != "" && lastDay(c.known) != lastDay(c.put.Memory) {
		if c.old == nil || !c.mayReplace(c.old) {
			c.old = c.known
		}
		c.known = nil
	}
	if !c.mayReplace(c.old) {
		c.old = nil
	}
	if lastDay(c.put.Memory) != "" {
		c.Pinned = false
	}
}

// isRedatedBy reports whether a later message states the same fact with another end.
func (c *candidate) isRedatedBy(other *candidate) bool {
	return other.text == c.text && other.message > c.message && lastDay(other.put.Memory) != lastDay(c.put.Memory)
}
