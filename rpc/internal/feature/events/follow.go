package events

// This file sends the events after a cursor in chunks, and waits for more.

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Limits on what a follower reads at a time. Nothing is queued for a slow follower: it continues from the store later.
const (
	maxChunkEvents = 512
	maxChunkBytes  = 1 << 20
	maxChunkRows   = 1 << 14 // including the rows that the follower skips
)

// A blocked follower keeps the chunk that it has read. All followers together hold at most maxHeldEvents.
const (
	maxHeldEvents  = 256 << 10
	minChunkEvents = 8
)

// chunkEvents returns how many events a follower may read at a time, given the number of followers.
func (s *Service) chunkEvents() int {
	share := maxHeldEvents / max(s.followers.Load(), 1)
	return int(min(max(share, minChunkEvents), maxChunkEvents))
}

// leave counts the end of a stream.
func (s *Service) leave() {
	if s.followers.Add(-1) == 0 {
		s.cache.release()
	}
}

// follow sends events as they come, until the last one or until the stream ends.
func (f *follower) follow(ctx context.Context) error {
	f.service.followers.Add(1)
	defer f.service.leave()
	filter := f.filter()
	for !f.isOver {
		c := chunk{limit: f.service.chunkEvents()}
		more, err := f.read(&c, filter)
		if err != nil {
			return err
		}
		for _, e := range c.events {
			if err := f.send(e); err != nil {
				return err
			}
		}
		if f.isOver || f.pastOnly && !more {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if more {
			continue
		}
		quietThrough, err := f.service.Engine.Machine.Store().AwaitEvent(ctx, filter, f.after)
		if err != nil {
			return err
		}
		f.advance(endOf(quietThrough))
	}
	return nil
}

// filter selects the events that concern the follower.
func (f *follower) filter() store.EventFilter {
	filter := store.EventFilter{Tenant: f.tenant, Session: f.session}
	for number := range pb.EventType_name {
		if t := pb.EventType(number); f.shows(t) {
			filter.Types |= store.EventTypesOf(t)
		}
	}
	return filter
}

// advance moves the cursor to a key, unless it is past it.
func (f *follower) advance(to store.EventKey) {
	if f.after.Less(to) {
		f.after = to
	}
}

// A chunk is the events that a follower sends before it reads again.
type chunk struct {
	events []*event
	// limit bounds the number of events, and bytes is their size.
	limit, bytes int
}

func (c *chunk) full() bool { return len(c.events) == c.limit || c.bytes > maxChunkBytes }

// take moves the cursor to an event, and adds the event to the chunk if it was requested.
func (f *follower) take(c *chunk, e *event) {
	f.after = e.key
	f.isOver = f.endsAtDeletion && e.isDeletion
	if f.wants(e.typ) {
		c.events = append(c.events, e)
		c.bytes += e.bytes
	}
}

// read fills a chunk with the next events and advances the cursor. more is true if others may remain. It opens no
// snapshot if another follower has read the next event.
func (f *follower) read(c *chunk, filter store.EventFilter) (more bool, err error) {
	recent := f.service.Engine.Machine.Store().RecentEvents(filter, f.after, c.limit)
	cached := cacheView{cache: &f.service.cache, tenant: f.tenant, version: recent.Version, revision: recent.UpTo}
	// A stream of past events must reach the last event of a snapshot, and the recent events can be one commit behind that.
	if !recent.Known || f.pastOnly {
		return f.readStored(c, cached)
	}
	for i, key := range recent.Keys {
		e := cached.get(key)
		if e == nil && i == 0 {
			f.advance(before(key))
			return f.readStored(c, cached)
		}
		if e == nil || c.full() || f.isOver {
			return true, nil
		}
		f.take(c, e)
	}
	if len(recent.Keys) == c.limit {
		return true, nil
	}
	f.advance(endOf(recent.UpTo))
	return false, nil
}

// readStored is like read, but opens a snapshot. It adds the events to the cache.
func (f *follower) readStored(c *chunk, cached cacheView) (more bool, err error) {
	snap := f.service.Engine.Machine.Store().Snapshot()
	defer snap.Close()
	if err := snap.Err(); err != nil {
		return false, err
	}
	if err := f.checkRetained(snap); err != nil {
		return false, err
	}
	decoder, err := fsm.NewTeller(snap)
	if err != nil {
		return false, err
	}
	sys := snap.System()
	cached.revision = fsm.Revision(sys)
	rows := 0
	for row, err := range snap.Events(f.tenant, f.after, f.session) {
		if err != nil {
			return false, err
		}
		if c.full() || rows == maxChunkRows || f.isOver {
			return true, nil
		}
		f.after = row.Key
		rows++
		inSession := f.session == 0 || row.Session == f.session
		if !inSession || !f.shows(row.Type) {
			continue
		}
		e := cached.get(row.Key)
		if e == nil {
			stored, err := decoder.Event(row.Key, f.tenant, row.Body)
			if err != nil {
				return false, err
			}
			e = newEvent(sys, row, stored)
			if f.service.followers.Load() > 1 { // a single follower would only pay for the cache
				e = cached.share(e)
			}
		}
		f.take(c, e)
	}
	f.advance(endOf(cached.revision))
	return false, nil
}

// shows reports whether an event type was requested or may end the stream.
func (f *follower) shows(t pb.EventType) bool {
	mayEnd := f.endsAtDeletion && t == pb.EventType_EVENT_TYPE_SESSION_CLOSED
	return f.wants(t) || mayEnd
}

// wants reports whether an event type was requested.
func (f *follower) wants(t pb.EventType) bool {
	if len(f.types) == 0 {
		return !graph.IsOptIn(t)
	}
	return slices.Contains(f.types, t)
}
