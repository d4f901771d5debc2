package check

import (
	"bytes"
	"crypto/sha256"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// feed is the progress of a pass through the global event feed.
type feed struct {
	any       bool
	last      store.EventKey
	chain     []byte
	timestamp int64
}

// event checks an event's digest and order, and that its record exists if it still holds detail.
func (r *rules) event(row store.TellingRow) {
	e := &logpb.StoredEvent{}
	key := store.FeedKey(row.Key)
	if err := proto.Unmarshal(row.Body, e); err != nil {
		r.fault(FaultEvent, key, "%v", err)
		return
	}
	if e.Detail != nil {
		r.references.Stored(referenceKey(refDetail, row.Tenant, uint64(row.Key.Revision), uint64(row.Key.Ordinal), recordID(e)), 1)
	}
	if r.laterPass {
		return
	}
	f := &r.feed
	switch now := fsm.Revision(r.sys); {
	case !bytes.Equal(graph.Encode(e), row.Body):
		r.fault(FaultEvent, key, "is not canonically encoded")
	case graph.Tenant(e.Tenant) != row.Tenant:
		r.fault(FaultEvent, key, "belongs to tenant %d, but its row says %d", e.Tenant, row.Tenant)
	case row.Key.Revision > now:
		r.fault(FaultRevision, key, "has revision %d, but the state is at %d", row.Key.Revision, now)
	case e.Instant < f.timestamp || e.Instant > r.sys.Instant:
		r.fault(FaultEvent, key, "has commit timestamp %d; the previous event has %d and the state %d", e.Instant, f.timestamp, r.sys.Instant)
	case !r.matchesDigest(e):
		r.fault(FaultEvent, key, "does not match its digest")
	}
	r.checkChain(key, e)
	f.any = true
	f.last = row.Key
	f.timestamp = e.Instant
	f.chain = e.Chain
}

// recordID returns the id of the record that a creation event refers to.
func recordID(e *logpb.StoredEvent) string {
	if e.NodeId != "" {
		return e.NodeId
	}
	return e.SessionId
}

// matchesDigest reports whether an event matches its digest. The digest covers the original event, so for a redacted
// or erased one only its length can be checked.
func (r *rules) matchesDigest(e *logpb.StoredEvent) bool {
	hadDetail := e.Type == pb.EventType_EVENT_TYPE_NODE_CREATED && graph.TellsDetail(e.NodeType) ||
		e.Type == pb.EventType_EVENT_TYPE_SESSION_CREATED
	if hadDetail && e.Detail == nil || fsm.IsHusk(e) {
		return len(e.Digest) == sha256.Size
	}
	bare := &logpb.StoredEvent{
		Type: e.Type, Tenant: e.Tenant, Instant: e.Instant, NodeId: e.NodeId, NodeType: e.NodeType, SessionId: e.SessionId,
		EdgeId: e.EdgeId, EdgeType: e.EdgeType, FromNodeId: e.FromNodeId, ToNodeId: e.ToNodeId, Reason: e.Reason, Detail: e.Detail,
		Ids: e.Ids,
	}
	return bytes.Equal(e.Digest, fsm.EventDigest(r.sys.Key, graph.Encode(bare)))
}

// checkChain checks an event's chain hash against its predecessor. It skips the oldest event if the feed was trimmed.
func (r *rules) checkChain(key []byte, e *logpb.StoredEvent) {
	before := r.feed.chain
	if !r.feed.any {
		if r.sys.Trimmed != (store.EventKey{}) {
			return
		}
		before = make([]byte, sha256.Size)
	}
	want := sha256.Sum256(append(bytes.Clone(before), e.Digest...))
	if !bytes.Equal(e.Chain, want[:]) {
		r.fault(FaultChain, key, "breaks the hash chain from the previous event, %v", r.feed.last)
	}
}

func (r *rules) endOfFeed() {
	if r.feed.any && !bytes.Equal(r.feed.chain, r.sys.Chain[:]) {
		r.fault(FaultChain, store.SystemKey(), "has a chain hash that differs from that of the last event, %v", r.feed.last)
	}
}

// creationEvent checks the creation event of a node whose type has no event detail.
func (r *rules) creationEvent(key []byte, row store.NodeRow, creation store.EventKey) {
	event, ok, err := r.sn.Event(creation)
	if err != nil {
		return // reported when the scan reads the event
	}
	e := &logpb.StoredEvent{}
	decoded := ok && proto.Unmarshal(event.Body, e) == nil
	createsNode := e.Type == pb.EventType_EVENT_TYPE_NODE_CREATED && e.NodeId == row.Node.Id
	if !decoded || event.Tenant != row.Tenant || !createsNode {
		r.fault(FaultEvent, key, "has creation event %v, which does not refer to it", creation)
	}
}

// feedIndex iterates over the global feed in step with a tenant's feed.
type feedIndex struct {
	tenant graph.Tenant
	next   func() (store.FeedRow, error, bool)
	stop   func()
	row    store.FeedRow
	ok     bool
	// at and sessionID cache the position and id of the last session looked up.
	at        graph.Position
	sessionID string
}

func (x *feedIndex) end() {
	if x.stop != nil {
		x.stop()
	}
	*x = feedIndex{}
}

// indexed checks an event's entry in its tenant's feed. Package store checks that every event has one.
func (r *rules) indexed(row store.IndexedRow) {
	if r.laterPass {
		return
	}
	x := &r.index
	if x.next == nil || x.tenant != row.Tenant {
		x.end()
		x.tenant = row.Tenant
		x.next, x.stop = iter.Pull2(r.sn.Feed(store.EventKey{}))
		x.step()
	}
	for x.ok && x.row.Key.Less(row.Event.Key) {
		x.step()
	}
	e := &logpb.StoredEvent{}
	if !x.ok || x.row.Key != row.Event.Key || proto.Unmarshal(x.row.Body, e) != nil {
		return
	}
	key := store.TenantFeedKey(row.Tenant, row.Event.Key)
	switch session := row.Event.Session; {
	case e.Type != row.Event.Type:
		r.fault(FaultEvent, key, "says %v, the event is %v", row.Event.Type, e.Type)
	case fsm.IsHusk(e):
	case (session == 0) != (e.SessionId == ""):
		r.fault(FaultEvent, key, "belongs to the session at position %d, but the event to %q", session, e.SessionId)
	case session != 0:
		if id, exists := r.sessionAt(row.Tenant, session); exists && id != e.SessionId {
			r.fault(FaultEvent, key, "belongs to session %q at position %d, but the event to %q", id, session, e.SessionId)
		}
	}
}

func (x *feedIndex) step() {
	row, err, ok := x.next()
	x.row, x.ok = row, ok && err == nil
}

// sessionAt returns the id of the node at a position, if it still exists. Positions are never reused.
func (r *rules) sessionAt(t graph.Tenant, at graph.Position) (string, bool) {
	x := &r.index
	if x.at == at {
		return x.sessionID, x.sessionID != ""
	}
	x.at, x.sessionID = at, ""
	rec, ok, err := r.sn.Whole(t).NodeAt(at)
	if err == nil && ok {
		if n, err := rec.Node(); err == nil {
			x.sessionID = n.Id
		}
	}
	return x.sessionID, x.sessionID != ""
}

// outcome checks an idempotency record.
func (r *rules) outcome(row store.OutcomeRow) {
	if r.laterPass {
		return
	}
	key := store.OutcomeKey(row.Tenant, row.ID)
	o := &logpb.Outcome{}
	err := proto.Unmarshal(row.Body, o)
	switch {
	case err != nil:
		r.fault(FaultOutcome, key, "%v", err)
	case !bytes.Equal(graph.Encode(o), row.Body):
		r.fault(FaultOutcome, key, "is not canonically encoded")
	case o.Expires != row.Expires:
		r.fault(FaultOutcome, key, "expires at %d, its row says %d", o.Expires, row.Expires)
	case o.Expires > r.sys.Instant+fsm.LongestMemory:
		r.fault(FaultOutcome, key, "expires at %d, later than is possible at commit timestamp %d", o.Expires, r.sys.Instant)
	case o.Position > r.sys.Position:
		r.fault(FaultOutcome, key, "was created at position %d, but only %d were allocated", o.Position, r.sys.Position)
	case o.Kind > uint32(graph.OutOfRange):
		r.fault(FaultOutcome, key, "is a refusal of unknown kind %d", o.Kind)
	}
}
