package store

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// putEvents commits an event of type 1 in each of the sessions.
func putEvents(t *testing.T, s *Store, revision graph.Revision, tenant graph.Tenant, sessions ...graph.Position) {
	t.Helper()
	commit(t, s, func(b *Batch) {
		b.System().Applied = uint64(revision)
		for i, session := range sessions {
			b.PutEvent(EventKey{revision, uint32(i)}, tenant, session, 1, []byte("x"))
		}
	})
}

//test:norace
func TestRecentEventsAgreeWithTheFeed(t *testing.T) {
	s := OpenMemory()
	defer func() { _ = s.Close() }()
	check := func(after EventKey, session graph.Position, upTo graph.Revision, want ...EventKey) {
		t.Helper()
		got := s.RecentEvents(EventFilter{1, session, EventTypesOf(1)}, after, 2)
		if !got.Known || got.UpTo != upTo || !slices.Equal(got.Keys, want) {
			t.Errorf("after %v, session %d: %+v; want %v up to %d", after, session, got, want, upTo)
		}
	}
	check(EventKey{}, 5, 0)
	putEvents(t, s, 7, 1, 5, 6, 0)
	check(EventKey{}, 5, 7, EventKey{7, 0})
	check(EventKey{}, 0, 7, EventKey{7, 0}, EventKey{7, 1}) // the limit
	check(EventKey{}, 9, 7)
	check(EventKey{7, 0}, 5, 7)
	check(EventKey{7, 0}, 6, 7, EventKey{7, 1})
	check(EventKey{7, 1}, 6, 7)
	putEvents(t, s, 8, 2, 5)
	check(EventKey{7, 1}, 5, 8)

	commit(t, s, func(b *Batch) {
		b.Savepoint()
		b.PutEvent(EventKey{9, 0}, 1, 5, 1, []byte("refused"))
		b.Revert()
		b.System().Applied = 9
	})
	check(EventKey{7, 1}, 5, 9)

	for r := graph.Revision(10); r < 10+3*maxRecent; r++ {
		putEvents(t, s, r, 1, 6)
	}
	if got := s.RecentEvents(EventFilter{1, 5, EventTypesOf(1)}, EventKey{7, 1}, 2); got.Known {
		t.Errorf("after an evicted event: %+v", got)
	}
	check(EventKey{10 + 2*maxRecent, 0}, 5, 9+3*maxRecent)
}

func TestEachEventTypeHasItsOwnBit(t *testing.T) {
	var all EventTypes
	for number, name := range pb.EventType_name {
		own := EventTypesOf(pb.EventType(number))
		if all&own != 0 {
			t.Errorf("%s shares its bit, so it would reach the followers of another type", name)
		}
		all |= own
	}
}

func TestACommitWakesOnlyTheConsumersThatItConcerns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := OpenMemory()
		defer func() { _ = s.Close() }()
		ctx, cancel := context.WithCancel(t.Context())
		woken := make(chan EventFilter, 10)
		one, other := EventTypesOf(1), EventTypesOf(2)
		concerned := []EventFilter{{1, 0, one}, {1, 5, one}, {1, 5, one}, {1, 5, one | other}}
		for _, f := range append([]EventFilter{{2, 0, one}, {2, 5, one}, {1, 6, one}, {1, 0, other}, {1, 5, other}}, concerned...) {
			go func() {
				quietThrough, err := s.AwaitEvent(ctx, f, EventKey{})
				if errors.Is(err, context.Canceled) {
					return
				}
				if quietThrough != 8 || !slices.Contains(concerned, f) {
					t.Errorf("%v is woken, with no event through revision %d: %v", f, quietThrough, err)
				}
				woken <- f
			}()
		}
		synctest.Wait()
		putEvents(t, s, 8, 3, 5)
		putEvents(t, s, 9, 1, 7, 5, 5)
		synctest.Wait()
		if len(woken) != len(concerned) {
			t.Errorf("%d consumers are woken, want %d", len(woken), len(concerned))
		}
		if quietThrough, err := s.AwaitEvent(ctx, concerned[1], EventKey{9, 1}); quietThrough != 0 || err != nil {
			t.Errorf("with an event after the key: %d, %v", quietThrough, err)
		}
		cancel()
		synctest.Wait()
		if len(s.recent.waiting) != 0 {
			t.Errorf("consumers that have left still wait: %v", s.recent.waiting)
		}
	})
}

func TestTheVersionChangesOnlyWithEarlierEvents(t *testing.T) {
	s := OpenMemory()
	defer func() { _ = s.Close() }()
	putEvents(t, s, 1, 1, 5, 5)
	for i, c := range []struct {
		name    string
		write   func(*Batch)
		changes bool
	}{
		{"a new event", func(*Batch) {}, false},
		{"a redaction", func(b *Batch) { b.SetEvent(EventKey{1, 1}, []byte("y")) }, true},
		{"a tombstone", func(b *Batch) { b.Tx(1).PutTombstone(graph.Tombstone{Position: 5, Session: true}) }, true},
		{"a trim", func(b *Batch) {
			if _, err := b.TrimEvents(2, 1); err != nil {
				t.Error(err)
			}
		}, true},
	} {
		before := s.RecentEvents(EventFilter{}, EventKey{}, 1).Version
		commit(t, s, func(b *Batch) {
			b.PutEvent(EventKey{graph.Revision(2 + i), 0}, 1, 5, 1, []byte("x"))
			c.write(b)
		})
		if changed := s.RecentEvents(EventFilter{}, EventKey{}, 1).Version != before; changed != c.changes {
			t.Errorf("%s: version changed: %v", c.name, changed)
		}
	}
}
