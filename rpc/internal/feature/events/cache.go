package events

// With a thousand subscribers, one new prompt would be read, decoded and encoded a thousand times. This file lets the
// followers share the event that the first of them has read.

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

const (
	// maxCachedBytes limits the cache. The encoded replies take about as much again for each format in use.
	maxCachedBytes = 4 << 20
	// eventOverheadBytes is about what an event takes beside its payload.
	eventOverheadBytes = 512
)

// An event is a stored event in its API form. Followers share it.
type event struct {
	key store.EventKey
	typ pb.EventType
	// isDeletion is true for the deletion of a session, which is its last event.
	isDeletion bool
	bytes      int
	// validThrough is the last revision at which the event may be sent from the cache.
	validThrough graph.Revision
	// reply is the message of StreamEvents. sessionReply is that of SubscribeToSession, and nil until inSession is called.
	reply        admission.Shared
	sessionReply atomic.Pointer[admission.Shared]
}

// newEvent converts an event that was read in the state sys.
func newEvent(sys store.System, row store.EventRow, stored *logpb.StoredEvent) *event {
	message := EventOf(sys.Lineage, row.Key, stored)
	e := &event{
		key: row.Key, typ: row.Type, isDeletion: deletes(stored),
		bytes:        len(message.Payload) + eventOverheadBytes,
		validThrough: math.MaxUint64,
		reply:        admission.Shared{Message: message},
	}
	if row.Type == pb.EventType_EVENT_TYPE_SESSION_CLOSED { // it has the session's current metadata
		e.validThrough = fsm.Revision(sys)
	}
	return e
}

// inSession returns the event as a reply of SubscribeToSession.
func (e *event) inSession(id string) *admission.Shared {
	reply := e.sessionReply.Load()
	if reply == nil || reply.Message.(*pb.SessionEvent).SessionId != id {
		reply = &admission.Shared{Message: &pb.SessionEvent{Event: e.reply.Message.(*pb.Event), SessionId: id}}
		e.sessionReply.Store(reply)
	}
	return reply
}

// A cache has the events that followers have read lately, all of one [store.RecentEvents.Version]. It starts empty
// when it is full, and when the version changes, so it has no event from before a deletion or a replaced store.
type cache struct {
	mu      sync.RWMutex
	version uint64              // guarded by mu
	events  map[cacheKey]*event // guarded by mu
	bytes   int                 // guarded by mu
}

type cacheKey struct {
	tenant graph.Tenant
	key    store.EventKey
}

// A cacheView is the cache as the followers of one tenant may use it in one state.
type cacheView struct {
	cache    *cache
	tenant   graph.Tenant
	version  uint64
	revision graph.Revision
}

// get returns an event, or nil.
func (v cacheView) get(key store.EventKey) *event {
	v.cache.mu.RLock()
	defer v.cache.mu.RUnlock()
	return v.getLocked(key)
}

func (v cacheView) getLocked(key store.EventKey) *event {
	e := v.cache.events[cacheKey{v.tenant, key}]
	if e == nil || v.cache.version != v.version || e.validThrough < v.revision {
		return nil
	}
	return e
}

// share adds an event and returns it, or returns the one that another follower has added meanwhile.
func (v cacheView) share(e *event) *event {
	c := v.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if v.version < c.version {
		return e
	}
	if earlier := v.getLocked(e.key); earlier != nil {
		return earlier
	}
	if c.events == nil || v.version > c.version || c.bytes+e.bytes > maxCachedBytes {
		c.version = v.version
		c.events = map[cacheKey]*event{}
		c.bytes = 0
	}
	c.events[cacheKey{v.tenant, e.key}] = e
	c.bytes += e.bytes
	return e
}

// release frees the events.
func (c *cache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = nil
	c.bytes = 0
}
