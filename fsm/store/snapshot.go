package store

import (
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Snapshot is an immutable view of all tenants after one batch. It is safe for concurrent use, but each goroutine needs
// its own View. Close it promptly: it pins rows that have since been deleted or overwritten.
type Snapshot struct {
	state *readState
	err   error // set if the snapshot could not be taken; every read returns it
	once  sync.Once
}

// Snapshot returns the state after the last commit. It does not wait for an open batch.
func (s *Store) Snapshot() *Snapshot {
	st, err := s.acquireReadState()
	if err != nil {
		return &Snapshot{err: fmt.Errorf("snapshot: %w", err)}
	}
	return &Snapshot{state: st}
}

// Close frees the snapshot. Its views must not be used any more.
func (sn *Snapshot) Close() {
	sn.once.Do(func() {
		if sn.state != nil {
			sn.state.release()
		}
	})
}

// Err returns the error that prevented the snapshot from being taken, or nil. Every read returns that error too.
func (sn *Snapshot) Err() error { return sn.err }

// System returns the system row of the snapshot, or the zero value if Err is not nil.
func (sn *Snapshot) System() System {
	if sn.state == nil {
		return System{}
	}
	return sn.state.system
}

func (sn *Snapshot) reader() reader {
	if sn.err != nil {
		return brokenReader{sn.err}
	}
	return sn.state.rows
}

// View reads the graph of a tenant.
func (sn *Snapshot) View(t graph.Tenant) *View {
	return &View{rows: sn.reader(), tenant: t, tombstones: func() (*tombstones, error) {
		if sn.err != nil {
			return nil, sn.err
		}
		return sn.state.tombstonesOf(t)
	}}
}

// WalkRows calls fn with every key and value of the store, in order, until it returns an error, which is returned with
// the key. Both are valid during the call only.
func (sn *Snapshot) WalkRows(fn func(key, value []byte) error) error {
	return scan(sn.reader(), keyRange{lower: []byte{0}, upper: []byte{0xff}}, func(key, value []byte) (bool, error) {
		return true, fn(key, value)
	})
}

// Digest recomputes System.Digest from every row that it covers.
func (sn *Snapshot) Digest() (digest [4]uint64, err error) {
	err = sn.WalkRows(func(key, value []byte) error {
		if !covered(key) {
			return nil
		}
		h, err := rowHash(key, value)
		digest = add(digest, h)
		return err
	})
	return digest, err
}

// EventRow is an event of a tenant's feed.
type EventRow struct {
	Key  EventKey
	Type pb.EventType
	// Session is the session of the event's node, or 0.
	Session graph.Position
	Body    []byte
}

// Events yields the events of a tenant after a key, oldest first. If session is not 0, events of other sessions are
// yielded without a body, so that the caller can count the rows that it skips.
func (sn *Snapshot) Events(t graph.Tenant, after EventKey, session graph.Position) iter.Seq2[EventRow, error] {
	return sn.EventsFunc(t, after, func(of graph.Position) bool { return session == 0 || of == session })
}

// EventsFunc is like [Snapshot.Events], but reads the bodies for the sessions that wanted accepts.
func (sn *Snapshot) EventsFunc(t graph.Tenant, after EventKey, wanted func(session graph.Position) bool) iter.Seq2[EventRow, error] {
	return func(yield func(EventRow, error) bool) {
		if err := sn.events(t, after, wanted, func(r EventRow) bool { return yield(r, nil) }); err != nil {
			yield(EventRow{}, err)
		}
	}
}

func (sn *Snapshot) events(t graph.Tenant, after EventKey, wanted func(graph.Position) bool, yield func(EventRow) bool) error {
	c, err := sn.reader().open(prefixRange([]byte{spaceFeed}), false)
	if err != nil {
		return err
	}
	defer c.close()
	feed := feedCursor{cursor: c}
	r := prefixRange(tenantFeedPrefix(t))
	r.lower = tenantFeedKey(t, after.lowestRow())
	var list []EventRow
	return scan(sn.reader(), r, func(key, value []byte) (bool, error) {
		first := parseEventKey(key)
		if list, err = decodeEventIndex(first, value, list[:0]); err != nil {
			return false, err
		}
		for n, row := range list {
			if !after.Less(row.Key) {
				continue
			}
			if wanted(row.Session) {
				if row.Body, err = feed.body(t, first, n); err != nil {
					return false, err
				}
			}
			if !yield(row) {
				return false, nil
			}
		}
		return true, nil
	})
}

// feedCursor looks up events in the global feed in ascending order. The next event is usually in the same or the next
// row.
type feedCursor struct {
	cursor cursor
	placed bool
	row    feedRow // the decoded row under the cursor, once read
}

// find moves the cursor to a key; false when there is no such row.
func (f *feedCursor) find(key []byte) bool {
	f.placed = f.placed && f.cursor.next() && string(f.cursor.key()) <= string(key)
	if !f.placed || string(f.cursor.key()) != string(key) {
		f.placed = f.cursor.seek(key)
	}
	return f.placed && string(f.cursor.key()) == string(key)
}

// body returns the body of the nth event of a row, and checks that the row belongs to tenant t.
func (f *feedCursor) body(t graph.Tenant, first EventKey, n int) ([]byte, error) {
	if f.row.first != first || len(f.row.bodies) == 0 {
		if err := f.read(first); err != nil {
			return nil, err
		}
	}
	switch {
	case f.row.tenant != t:
		return nil, corruptRow(feedKey(first), fmt.Sprintf("belongs to tenant %d, but is in the feed of tenant %d", f.row.tenant, t))
	case n >= len(f.row.bodies):
		return nil, corruptRow(feedKey(first), fmt.Sprintf("has %d events, more are in the feed of its tenant", len(f.row.bodies)))
	}
	return append([]byte(nil), f.row.bodies[n]...), nil
}

func (f *feedCursor) read(first EventKey) error {
	f.row = feedRow{first: first, bodies: f.row.bodies[:0]}
	key := feedKey(first)
	if !f.find(key) {
		if err := f.cursor.err(); err != nil {
			return withKey(key, err)
		}
		return corruptRow(key, "missing, but in the feed of its tenant")
	}
	value, err := f.cursor.value()
	if err == nil {
		f.row.tenant, f.row.bodies, err = decodeEvents(value, f.row.bodies)
	}
	return withKey(key, err)
}

// FeedRow is an event of the feed of all tenants.
type FeedRow struct {
	Key    EventKey
	Tenant graph.Tenant
	Body   []byte
}

// Feed yields the events of all tenants, oldest first, strictly after a key.
func (sn *Snapshot) Feed(after EventKey) iter.Seq2[FeedRow, error] {
	return func(yield func(FeedRow, error) bool) {
		if err := sn.feed(after, func(r FeedRow) bool { return yield(r, nil) }); err != nil {
			yield(FeedRow{}, err)
		}
	}
}

func (sn *Snapshot) feed(after EventKey, yield func(FeedRow) bool) error {
	r := keyRange{feedKey(after.lowestRow()), []byte{spaceFeed + 1}}
	var bodies [][]byte
	return scan(sn.reader(), r, func(key, value []byte) (bool, error) {
		t, list, err := decodeEvents(value, bodies[:0])
		if err != nil {
			return false, err
		}
		bodies = list
		first := parseEventKey(key)
		for n, body := range list {
			row := FeedRow{Key: first.plus(n), Tenant: t, Body: append([]byte(nil), body...)}
			if after.Less(row.Key) && !yield(row) {
				return false, nil
			}
		}
		return true, nil
	})
}

// Outcome returns the body of an idempotency record, even if it has expired.
func (sn *Snapshot) Outcome(t graph.Tenant, id [16]byte) (body []byte, ok bool, err error) {
	return readOutcome(sn.reader(), t, id)
}

// Outcomes yields the idempotency records of a tenant after a request id, including expired ones.
func (sn *Snapshot) Outcomes(t graph.Tenant, behind [16]byte) iter.Seq2[OutcomeRow, error] {
	return func(yield func(OutcomeRow, error) bool) {
		r := prefixRange(outcomeKey(t, behind)[:outcomePrefixBytes])
		if behind != ([16]byte{}) {
			r.lower = append(outcomeKey(t, behind), 0)
		}
		err := scan(sn.reader(), r, func(key, value []byte) (bool, error) {
			expires, body, err := decodeOutcome(value)
			if err == nil && len(key) != outcomeKeyBytes {
				err = errNoKey
			}
			return err == nil && yield(OutcomeRow{t, [16]byte(key[outcomePrefixBytes:]), expires, append([]byte(nil), body...)}, nil), err
		})
		if err != nil {
			yield(OutcomeRow{}, fmt.Errorf("tenant %d: outcomes: %w", t, err))
		}
	}
}

// TenantWithTombstone returns the lowest tenant that has a tombstone to sweep.
func (sn *Snapshot) TenantWithTombstone() (t graph.Tenant, found bool, err error) {
	err = scan(sn.reader(), prefixRange([]byte{spaceTombstone}), func(key, value []byte) (bool, error) {
		d, err := decodeTombstone(value)
		if err != nil || d.Restoring {
			return true, err
		}
		p := parser{b: key[1:]}
		t, found = graph.Tenant(p.be32()), p.err == nil
		return false, p.err
	})
	return t, found, err
}

// Archives yields the archival states of a tenant's sessions after a position, in order of session creation.
func (sn *Snapshot) Archives(t graph.Tenant, behind graph.Position) iter.Seq2[ArchiveRow, error] {
	r := prefixRange(tenantKey(t, kindArchive, 0))
	r.lower = append(positionKey(t, kindArchive, behind), 0)
	return sn.archives(t, r, false)
}

// NewestArchives yields the archival states of a tenant's sessions, newest session first.
func (sn *Snapshot) NewestArchives(t graph.Tenant) iter.Seq2[ArchiveRow, error] {
	return sn.archives(t, prefixRange(tenantKey(t, kindArchive, 0)), true)
}

func (sn *Snapshot) archives(t graph.Tenant, r keyRange, newestFirst bool) iter.Seq2[ArchiveRow, error] {
	return func(yield func(ArchiveRow, error) bool) {
		c, err := sn.reader().open(r, newestFirst)
		if err != nil {
			yield(ArchiveRow{}, fmt.Errorf("tenant %d: archives: %w", t, err))
			return
		}
		defer c.close()
		for ok := c.first(); ok; ok = c.next() {
			row, err := archiveRow(t, c)
			if err != nil {
				yield(ArchiveRow{}, fmt.Errorf("tenant %d: archives: %w", t, err))
				return
			}
			if !yield(row, nil) {
				return
			}
		}
		if err := c.err(); err != nil {
			yield(ArchiveRow{}, fmt.Errorf("tenant %d: archives: %w", t, err))
		}
	}
}

func archiveRow(t graph.Tenant, c cursor) (ArchiveRow, error) {
	position, err := place(c.key())
	if err != nil {
		return ArchiveRow{}, err
	}
	value, err := c.value()
	if err != nil {
		return ArchiveRow{}, err
	}
	a, err := decodeMessage[logpb.ArchiveState](value)
	return ArchiveRow{t, graph.Position(position), a}, err
}

// FirstEvent is the oldest retained event of a tenant.
func (sn *Snapshot) FirstEvent(t graph.Tenant) (EventKey, bool, error) {
	c, err := sn.reader().open(prefixRange(tenantFeedPrefix(t)), false)
	if err != nil {
		return EventKey{}, false, err
	}
	defer c.close()
	if !c.first() {
		return EventKey{}, false, c.err()
	}
	return parseEventKey(c.key()), true, nil
}

// LastEvent is the newest event of a tenant, apart from those whose type is skipped.
func (sn *Snapshot) LastEvent(t graph.Tenant, skip func(pb.EventType) bool) (EventKey, bool, error) {
	c, err := sn.reader().open(prefixRange(tenantFeedPrefix(t)), true)
	if err != nil {
		return EventKey{}, false, err
	}
	defer c.close()
	var events []EventRow
	for ok := c.first(); ok; ok = c.next() {
		value, err := c.value()
		if err == nil {
			events, err = decodeEventIndex(parseEventKey(c.key()), value, events[:0])
		}
		if err != nil {
			return EventKey{}, false, withKey(c.key(), err)
		}
		for _, e := range slices.Backward(events) {
			if !skip(e.Type) {
				return e.Key, true, nil
			}
		}
	}
	return EventKey{}, false, c.err()
}

func corruptRow(key []byte, what string) error {
	return fmt.Errorf("%s: %s: %w", Describe(key), what, ErrDamaged)
}

// brokenReader fails every read with err.
type brokenReader struct{ err error }

func (b brokenReader) get([]byte) ([]byte, bool, error)    { return nil, false, b.err }
func (b brokenReader) lacks([]byte) bool                   { return false }
func (b brokenReader) open(keyRange, bool) (cursor, error) { return nil, b.err }
