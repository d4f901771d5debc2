package store

import (
	"bytes"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An event is stored in two rows: its body in the global feed, and its type and session in its tenant's feed. An edge
// event joins the rows of the preceding event of the same command, so a node and its edges take two rows. A row has the
// key of its first event; the other events have the following ordinals.
const (
	// maxRowEvents and maxRowBodies limit the number of events and the body bytes up to which a row accepts another
	// event.
	maxRowEvents = 16
	maxRowBodies = 4 << 10
)

// lowestRow returns the lowest key of a row that could hold the event.
func (k EventKey) lowestRow() EventKey {
	return EventKey{k.Revision, k.Ordinal - min(k.Ordinal, maxRowEvents-1)}
}

// plus is the key of the nth event of a row.
func (k EventKey) plus(n int) EventKey { return EventKey{k.Revision, k.Ordinal + uint32(n)} }

// pendingEvents buffers the current feed rows until no more events can join them.
type pendingEvents struct {
	first  EventKey
	tenant graph.Tenant
	events int // 0 for none
	// bodies and index are the values of the two rows.
	bodies, index []byte
}

// accepts reports whether an event can join the buffered rows.
func (r *pendingEvents) accepts(k EventKey, t graph.Tenant, typ pb.EventType, body []byte) bool {
	ofEdge := typ == pb.EventType_EVENT_TYPE_EDGE_CREATED || typ == pb.EventType_EVENT_TYPE_EDGE_DELETED
	fits := r.events < maxRowEvents && len(r.bodies)+len(body) <= maxRowBodies
	follows := r.events > 0 && r.tenant == t && r.first.plus(r.events) == k
	return ofEdge && fits && follows
}

// PutEvent appends an event to the feed and to that of its tenant. Keys only grow.
func (b *Batch) PutEvent(k EventKey, t graph.Tenant, session graph.Position, typ pb.EventType, body []byte) {
	r := &b.pending
	if !r.accepts(k, t, typ, body) {
		b.flushEvents()
		r.first, r.tenant = k, t
		r.bodies, r.index = appendEventsHead(r.bodies[:0], t), append(r.index[:0], rowFormat)
	}
	r.events++
	r.bodies, r.index = appendBytes(r.bodies, body), appendEventIndex(r.index, typ, session)
	b.system.Events++
	b.system.EventRows++
	b.system.LastEvent = k
	b.events = append(b.events, mark{k, t, session, typ})
}

// flushEvents writes the buffered feed rows to the batch. It must be called before the batch reads the feed.
func (b *Batch) flushEvents() {
	r := &b.pending
	if r.events == 0 {
		return
	}
	r.events = 0
	b.rows.set(b.buf.feed(r.first), r.bodies)
	b.rows.set(b.buf.tenantFeed(r.tenant, r.first), r.index)
	if cap(r.bodies) > maxScratch {
		r.bodies = nil
	}
}

// feedRow is a row of the feed of all tenants.
type feedRow struct {
	first  EventKey
	tenant graph.Tenant
	bodies [][]byte
}

// findEvent returns the row that holds an event and the event's index in it. ok is false if there is no such event.
func findEvent(rows reader, k EventKey) (row feedRow, n int, ok bool, err error) {
	row.first = k
	value, ok, err := rows.get(feedKey(k)) // most are the first of their row
	if err == nil && !ok && k.Ordinal > 0 {
		row.first, value, ok, err = rowBefore(rows, k)
	}
	if err != nil || !ok {
		return row, 0, false, withKey(feedKey(k), err)
	}
	row.tenant, row.bodies, err = decodeEvents(value, nil)
	n = int(k.Ordinal - row.first.Ordinal)
	return row, n, err == nil && n < len(row.bodies), withKey(feedKey(row.first), err)
}

// rowBefore returns the last row before k that could hold the event k.
func rowBefore(rows reader, k EventKey) (first EventKey, value []byte, ok bool, err error) {
	c, err := rows.open(keyRange{feedKey(k.lowestRow()), feedKey(k)}, true)
	if err != nil {
		return first, nil, false, err
	}
	defer c.close()
	if !c.first() {
		return first, nil, false, c.err()
	}
	value, err = c.value()
	return parseEventKey(c.key()), bytes.Clone(value), err == nil, err
}

// Event is the body of an event; false when there is none or it was trimmed.
func (b *Batch) Event(k EventKey) ([]byte, bool, error) {
	b.flushEvents()
	row, n, ok, err := findEvent(b.rows, k)
	if err != nil || !ok {
		return nil, false, err
	}
	return row.bodies[n], true, nil
}

// SetEvent replaces the body of an event. It does nothing when the event was trimmed.
func (b *Batch) SetEvent(k EventKey, body []byte) {
	b.flushEvents()
	row, n, ok, err := findEvent(b.rows, k)
	if err != nil {
		panic(fmt.Sprintf("store: change of an event: %v", err))
	}
	if ok {
		row.bodies[n] = body
		b.replace(feedKey(row.first), encodeEvents(row.tenant, row.bodies...)) // reads the row, to count the garbage
	}
}

// TrimEvents removes up to limit of the oldest events whose revision is less than below.
func (b *Batch) TrimEvents(below graph.Revision, limit int) (removed int, err error) {
	b.flushEvents()
	r := keyRange{lower: extend(feedKey(b.system.Trimmed), 0), upper: feedKey(EventKey{Revision: below})}
	if string(r.lower) >= string(r.upper) {
		return 0, nil
	}
	c, err := b.rows.open(r, false)
	if err != nil {
		return 0, fmt.Errorf("trim events: %w", err)
	}
	defer c.close()
	for ok := removed < limit && c.first(); ok; ok = removed < limit && c.next() {
		n, err := b.trimRow(c, limit-removed)
		if err != nil {
			return removed, err
		}
		removed += n
	}
	return removed, c.err()
}

// trimRow removes up to limit events from the start of the cursor's row, and stores any others as a new row.
func (b *Batch) trimRow(c cursor, limit int) (removed int, err error) {
	row := feedRow{first: parseEventKey(c.key())}
	value, err := c.value()
	if err == nil {
		row.tenant, row.bodies, err = decodeEvents(value, nil)
	}
	if err != nil {
		return 0, withKey(c.key(), err)
	}
	index := tenantFeedKey(row.tenant, row.first)
	removed = min(limit, len(row.bodies))
	if removed < len(row.bodies) {
		events, err := b.tenantFeedRow(row, index)
		if err != nil {
			return 0, err
		}
		rest := row.first.plus(removed)
		b.rows.set(feedKey(rest), encodeEvents(row.tenant, row.bodies[removed:]...))
		b.rows.set(tenantFeedKey(row.tenant, rest), encodeEventIndex(events[removed:]...))
	}
	b.take(feedKey(row.first)) // reads the row, so that its size counts as garbage
	b.rows.remove(index)
	b.system.EventRows -= uint64(removed)
	b.system.Trimmed = row.first.plus(removed - 1)
	return removed, nil
}

// tenantFeedRow reads the tenant feed's entries for a row of the global feed, given their key.
func (b *Batch) tenantFeedRow(row feedRow, key []byte) ([]EventRow, error) {
	value, ok, err := b.rows.get(key)
	if err != nil {
		return nil, withKey(key, err)
	}
	events, err := decodeEventIndex(row.first, value, nil)
	if !ok || err == nil && len(events) != len(row.bodies) {
		return nil, corruptRow(key, fmt.Sprintf("lists %d events, but the global feed has %d", len(events), len(row.bodies)))
	}
	return events, withKey(key, err)
}
