// Package events streams the committed events of a tenant or a session, in order and from any retained position.
//
// A commit wakes only the streams that it concerns, and those share each event and its encodings. The package queues
// nothing for a slow reader, and holds no snapshot or lock while it sends.
package events

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// HeaderLastEvent is the reply header with the id of the tenant's newest event, apart from the opt-in events that the
// request does not name. So a stream without a filter delivers that event.
const HeaderLastEvent = "memory-graph-last-event"

// headerPastOnly, in a request, ends the stream after the events that exist. The reply's header repeats it.
const headerPastOnly = "memory-graph-past-only"

// Service implements the event streams of MemoryGraphService.
type Service struct {
	Engine *txn.Engine
	// followers counts the open streams.
	followers atomic.Int64
	cache     cache
}

// StreamEvents streams the events of the caller's tenant in commit order.
func (s *Service) StreamEvents(req *pb.StreamEventsRequest, stream grpc.ServerStreamingServer[pb.Event]) error {
	ctx := stream.Context()
	if err := checkEventTypes(req.GetEventTypes()); err != nil {
		return err
	}
	f := &follower{service: s, tenant: txn.TenantOf(ctx), types: req.GetEventTypes()}
	f.send = func(e *event) error { return stream.SendMsg(&e.reply) }
	f.pastOnly = len(metadata.ValueFromIncomingContext(ctx, headerPastOnly)) > 0
	if f.pastOnly {
		if err := stream.SetHeader(metadata.Pairs(headerPastOnly, "true")); err != nil {
			return err
		}
	}
	session := ""
	if req.SessionId != nil {
		id, err := graph.CheckSessionID("session_id", req.GetSessionId())
		if err != nil {
			return err
		}
		session = id
	}
	if err := f.start(ctx, stream, session, req.GetAfterEventId(), req.GetFromBeginning()); err != nil {
		return err
	}
	return f.follow(ctx)
}

// SubscribeToSession streams the events of a session until it is deleted.
func (s *Service) SubscribeToSession(req *pb.SubscribeRequest, stream grpc.ServerStreamingServer[pb.SessionEvent]) error {
	ctx := stream.Context()
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return err
	}
	f := &follower{service: s, tenant: txn.TenantOf(ctx), endsAtDeletion: true}
	f.send = func(e *event) error { return stream.SendMsg(e.inSession(id)) }
	if err := f.start(ctx, stream, id, req.GetAfterEventId(), req.GetFromBeginning()); err != nil {
		return err
	}
	return f.follow(ctx)
}

func checkEventTypes(types []pb.EventType) error {
	if err := txn.AtMost("event_types", len(types), graph.MaxEventTypesInFilter); err != nil {
		return err
	}
	for i, t := range types {
		if _, known := pb.EventType_name[int32(t)]; !known || t == pb.EventType_EVENT_TYPE_UNSPECIFIED {
			return graph.Invalidf(txn.At("event_types", i), "%v is not an event type", t)
		}
	}
	return nil
}

// A follower sends the events after a cursor to one caller.
type follower struct {
	service *Service
	tenant  graph.Tenant
	// session restricts the stream to the events of one session; 0 means all.
	session graph.Position
	types   []pb.EventType // empty for all that are not opt-in
	// after is the cursor: everything up to it has been sent.
	after store.EventKey
	// endsAtDeletion is true if the stream ends with the deletion of the session, and isOver once that event has been read.
	endsAtDeletion, isOver bool
	// pastOnly is true if the stream ends when no event remains.
	pastOnly bool
	// send passes an event on.
	send func(*event) error
}

// start determines the starting cursor and sends the headers.
func (f *follower) start(ctx context.Context, stream grpc.ServerStream, session, afterID string, fromBeginning bool) error {
	if afterID != "" && fromBeginning {
		return graph.Invalidf("from_beginning", "cannot be combined with "+afterField)
	}
	st, err := f.service.Engine.BeginStreamRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	sys := st.System()
	if afterID != "" {
		f.after, err = parseEventID(afterID, sys.Lineage)
		if err != nil {
			return err
		}
		if f.after.Revision > st.Revision {
			return noSuchEventYet(afterID, st.Revision)
		}
		if seeded.ResumeRepeatsEvent {
			f.after = before(f.after)
		}
	}
	created := store.EventKey{}
	if session != "" {
		if created, err = f.restrict(st, session, afterID != ""); err != nil {
			return err
		}
	}
	switch {
	case afterID != "":
	case fromBeginning:
		if session != "" {
			f.after = before(created)
		}
		if f.after.Less(sys.Trimmed) {
			f.after = sys.Trimmed
		}
	default:
		f.after = endOf(st.Revision)
	}
	if err := f.checkRetained(st.Snapshot); err != nil {
		return err
	}
	return f.sendHeaders(stream, st.Snapshot)
}

// restrict restricts the follower to a session and returns the key of the session's first event. A follower that
// resumes may name a session that has since been deleted; its stream ends with the deletion.
func (f *follower) restrict(st *txn.Snapshot, session string, resumes bool) (created store.EventKey, err error) {
	_, rec, missing := stored.GetSession(st.Graph, session)
	if missing == nil {
		f.session = rec.Position
		return store.EventKey{Revision: rec.Created, Ordinal: rec.Ordinal}, nil
	}
	var refusal *graph.Error
	if !resumes || !errors.As(missing, &refusal) {
		return store.EventKey{}, missing
	}
	if err := f.checkRetained(st.Snapshot); err != nil {
		return store.EventKey{}, err
	}
	for row, err := range st.Events(f.tenant, before(f.after), 0) {
		if err != nil {
			return store.EventKey{}, err
		}
		stored := &logpb.StoredEvent{}
		if row.Key != f.after || row.Session == 0 {
			break
		}
		if err := proto.Unmarshal(row.Body, stored); err != nil {
			return store.EventKey{}, fmt.Errorf("event %s: %w", eventID(st.System().Lineage, row.Key), err)
		}
		if stored.SessionId != session {
			break
		}
		f.session = row.Session
		f.endsAtDeletion = true
		f.isOver = deletes(stored)
		return store.EventKey{}, nil
	}
	return store.EventKey{}, missing
}

// deletes reports whether an event is the deletion of a session, which is its last.
func deletes(e *logpb.StoredEvent) bool {
	return e.Type == pb.EventType_EVENT_TYPE_SESSION_CLOSED && e.Reason == "deleted"
}

// sendHeaders sends the headers of an event stream at once. A caller that has received them misses no later event.
func (f *follower) sendHeaders(stream grpc.ServerStream, snap *store.Snapshot) error {
	last := ""
	key, ok, err := snap.LastEvent(f.tenant, func(t pb.EventType) bool { return graph.IsOptIn(t) && !f.wants(t) })
	if err != nil {
		return err
	}
	if ok {
		last = eventID(snap.System().Lineage, key)
	}
	return stream.SendHeader(metadata.Pairs(HeaderLastEvent, last))
}

// checkRetained returns an error if events after the follower's cursor have been trimmed.
func (f *follower) checkRetained(snap *store.Snapshot) error {
	if !f.after.Less(snap.System().Trimmed) {
		return nil
	}
	oldest, ok, err := snap.FirstEvent(f.tenant)
	if err != nil {
		return err
	}
	if !ok {
		return trimmedEvents("")
	}
	return trimmedEvents(eventID(snap.System().Lineage, oldest))
}

// EventOf converts a stored event to its API form.
func EventOf(lineage uint32, k store.EventKey, e *logpb.StoredEvent) *pb.Event {
	return &pb.Event{
		Id: eventID(lineage, k), Type: e.Type, Timestamp: graph.Timestamp(e.Instant), Payload: graph.EventPayload(e),
		Revision: uint64(k.Revision), Chain: e.Chain,
	}
}

const afterField = "after_event_id"

// eventID returns `<lineage 8 hex>-<revision 16 hex>-<ordinal 8 hex>`, which sorts as text within a lineage.
func eventID(lineage uint32, k store.EventKey) string {
	return fmt.Sprintf("%08x-%016x-%08x", lineage, uint64(k.Revision), k.Ordinal)
}

var eventIDShape = regexp.MustCompile(`^([0-9a-f]{8})-([0-9a-f]{16})-([0-9a-f]{8})$`)

// parseEventID reads the id of an event of this lineage.
func parseEventID(id string, lineage uint32) (store.EventKey, error) {
	parts := eventIDShape.FindStringSubmatch(id)
	if parts == nil {
		return store.EventKey{}, graph.Invalidf(afterField, "%q is not an event id", txn.ClipField(id))
	}
	var n [3]uint64
	for i := range n {
		v, err := strconv.ParseUint(parts[i+1], 16, 64)
		if err != nil {
			return store.EventKey{}, graph.Invalidf(afterField, "%q is not an event id", id)
		}
		n[i] = v
	}
	if uint32(n[0]) != lineage {
		return store.EventKey{}, txn.LineageChanged(afterField, uint32(n[0]), lineage)
	}
	return store.EventKey{Revision: graph.Revision(n[1]), Ordinal: uint32(n[2])}, nil
}

// endOf returns the cursor after all events of a revision.
func endOf(r graph.Revision) store.EventKey {
	return store.EventKey{Revision: r, Ordinal: math.MaxUint32}
}

// before returns the cursor just before an event.
func before(k store.EventKey) store.EventKey {
	if k.Ordinal > 0 {
		return store.EventKey{Revision: k.Revision, Ordinal: k.Ordinal - 1}
	}
	return endOf(k.Revision - 1)
}

// noSuchEventYet refuses to resume after an event that has not happened.
func noSuchEventYet(id string, last graph.Revision) error {
	return &graph.Error{Kind: graph.OutOfRange, Field: afterField, Reason: "EVENT_NOT_YET",
		Message: fmt.Sprintf("%s: %s does not exist yet: the graph is at revision %d", afterField, id, last)}
}

// trimmedEvents refuses to resume where events are missing, and names the oldest one that is still there.
func trimmedEvents(oldest string) error {
	message := "events after the given one are no longer retained"
	if oldest != "" {
		message += "; the oldest is " + oldest
	}
	return &txn.MetadataError{
		Err:      &graph.Error{Kind: graph.OutOfRange, Field: afterField, Reason: "EVENTS_TRIMMED", Message: message},
		Metadata: map[string]string{"oldest_event_id": oldest},
	}
}
