package fsm

import (
	"fmt"
	"iter"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// MaxTraces limits the events and idempotency records that one command erases.
const MaxTraces = 1000

// maxReceiptBytes limits the receipt of an erasure, which includes the ids of its sessions.
const maxReceiptBytes = 1 << 20

// CheckErasure validates an erasure before it is stored.
func CheckErasure(e *logpb.Erasure) error {
	erasesNothing := len(e.GetSessions()) == 0 && !e.GetAllDeleted() && e.GetMemories() == 0
	switch {
	case !isSystemName(e.GetName()):
		return graph.Invalidf("name", "is 1 to %d of a-z, 0-9, - and _", maxSystemNameBytes)
	case e.Step <= 0 || e.Step > logpb.ErasureStep_ERASURE_STEP_DONE:
		return graph.Invalidf("step", "%v is none", e.Step)
	case erasesNothing || len(e.Sessions) > graph.MaxErasedSessions:
		return graph.Invalidf("sessions", "has %d entries, 1 to %d", len(e.Sessions), graph.MaxErasedSessions)
	case len(e.Receipt) > maxReceiptBytes:
		return graph.Invalidf("receipt", "has %d bytes, at most %d", len(e.Receipt), maxReceiptBytes)
	}
	return nil
}

// saveErasure stores the progress of an erasure, or starts one. At the limit it evicts the tenant's oldest finished one.
func (a *applier) saveErasure(e *logpb.Erasure) error {
	if err := CheckErasure(e); err != nil {
		return err
	}
	all, err := a.batch.Erasures()
	if err != nil {
		return fmt.Errorf("erasures: %w", err)
	}
	found, err := known(all, e, "erasure", reasonErasureChanged)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(other *logpb.Erasure) bool { return erasureGroup(other) != erasureGroup(e) })
	if !found && len(all) >= graph.MaxErasures {
		var oldest *logpb.Erasure
		for _, other := range all {
			if other.Step == logpb.ErasureStep_ERASURE_STEP_DONE && (oldest == nil || other.Change < oldest.Change) {
				oldest = other
			}
		}
		if oldest == nil {
			return &graph.Error{Kind: graph.Exhausted, Reason: "ERASURES", Message: fmt.Sprintf("%d erasures are under way, wait for one of them", len(all))}
		}
		a.batch.RemoveErasure(oldest.Name)
	}
	if !found {
		if err := a.rememberErasedKeys(e); err != nil {
			return err
		}
	}
	e = proto.CloneOf(e)
	e.Change = a.batch.System().Commands
	a.batch.PutErasure(e)
	return nil
}

// eraseTraces removes record ids from events and idempotency records.
func (a *applier) eraseTraces(t *logpb.EraseTraces) error {
	if n := len(t.Events) + len(t.Outcomes); n > MaxTraces {
		return graph.Invalidf("events", "and outcomes have %d entries, at most %d", n, MaxTraces)
	}
	for _, e := range t.Events {
		if err := a.husk(store.EventKey{Revision: graph.Revision(e.Revision), Ordinal: e.Ordinal}); err != nil {
			return err
		}
	}
	for _, id := range t.Outcomes {
		if len(id) != RequestIDBytes {
			return graph.Invalidf("outcomes", "has an id of %d bytes, want %d", len(id), RequestIDBytes)
		}
		if err := a.blank([RequestIDBytes]byte(id)); err != nil {
			return err
		}
	}
	return nil
}

// husk erases an event of a deleted record. It keeps only the type, tenant and timestamp, and the hashes that the chain
// needs.
func (a *applier) husk(key store.EventKey) error {
	body, ok, err := a.batch.Event(key)
	if err != nil || !ok {
		return err
	}
	e := &logpb.StoredEvent{}
	if err := proto.Unmarshal(body, e); err != nil {
		return err
	}
	there, err := refersToExistingRecord(a.batch.Tx(a.tenant).Unhidden(), e)
	if err == nil && !there && graph.Tenant(e.Tenant) == a.tenant {
		a.batch.SetEvent(key, graph.Encode(&logpb.StoredEvent{Type: e.Type, Tenant: e.Tenant, Instant: e.Instant, Digest: e.Digest, Chain: e.Chain}))
	}
	return err
}

// refersToExistingRecord reports whether an event's session still exists or, if it has no session, its node or edge.
// Such an event is not erased.
func refersToExistingRecord(v graph.View, e *logpb.StoredEvent) (there bool, err error) {
	switch {
	case e.SessionId != "":
		_, there, err = v.NodeByID(e.SessionId)
	case e.NodeId != "":
		_, there, err = v.NodeByID(e.NodeId)
	case e.EdgeId != "":
		_, there, err = v.EdgeByID(e.EdgeId)
	}
	return there, err
}

// IsHusk reports whether an event has been erased.
func IsHusk(e *logpb.StoredEvent) bool { return e.NodeId == "" && e.SessionId == "" && e.EdgeId == "" }

// errErased is the message that a retry receives after its result was erased. It is stored in the idempotency record,
// so it must not change (see saveIdempotencyRecord).
const errErased = "what the request was about has been erased since"

// blank erases an idempotency record, keeping only what is needed to refuse a retry.
func (a *applier) blank(id [RequestIDBytes]byte) error {
	if a.isErasing(a.tenant) {
		return a.batch.RemoveOutcome(a.tenant, id)
	}
	body, ok, err := a.batch.Outcome(a.tenant, id)
	if err != nil || !ok {
		return err
	}
	o := &logpb.Outcome{}
	if err := proto.Unmarshal(body, o); err != nil {
		return err
	}
	blank := &logpb.Outcome{Fingerprint: o.Fingerprint, Expires: o.Expires, Position: o.Position, Kind: o.Kind, Reason: o.Reason, Message: errErased}
	if o.Kind == 0 {
		blank.Kind, blank.Reason = uint32(graph.NotFound), graph.ReasonResultDeleted
	}
	a.batch.PutOutcome(a.tenant, id, o.Expires, graph.Encode(blank))
	return nil
}

// Traces yields the events and idempotency records that still refer to deleted data, in batches of one command each.
// Events are limited to the given sessions, unless there are none. Idempotency records are not: every one that names a
// missing record is included. The iteration reads a single snapshot, however long the caller takes.
func (m *Machine) Traces(t graph.Tenant, sessions map[graph.Position]bool) iter.Seq2[*logpb.EraseTraces, error] {
	return m.TracesIn(t, sessions, []Revisions{{Last: math.MaxUint64}})
}

// Revisions is an inclusive range of revisions.
type Revisions struct{ First, Last graph.Revision }

// TracesIn is like [Machine.Traces], but reads only the events in some ranges.
func (m *Machine) TracesIn(t graph.Tenant, sessions map[graph.Position]bool, ranges []Revisions) iter.Seq2[*logpb.EraseTraces, error] {
	return func(yield func(*logpb.EraseTraces, error) bool) {
		snap := m.store.Snapshot()
		defer snap.Close()
		found := &logpb.EraseTraces{}
		passOn := func(least int) bool {
			if len(found.Events)+len(found.Outcomes) < least {
				return true
			}
			full := found
			found = &logpb.EraseTraces{}
			return yield(full, nil)
		}
		for _, revisions := range ranges {
			for event, err := range eventsOf(snap, t, sessions, revisions) {
				if err != nil {
					yield(nil, err)
					return
				}
				found.Events = append(found.Events, event)
				if !passOn(MaxTraces) {
					return
				}
			}
		}
		for id, err := range outcomesOfGone(snap, t) {
			if err != nil {
				yield(nil, err)
				return
			}
			found.Outcomes = append(found.Outcomes, id[:])
			if !passOn(MaxTraces) {
				return
			}
		}
		passOn(1)
	}
}

// eventsOf yields the keys of unerased events that refer to deleted sessions or records.
func eventsOf(snap *store.Snapshot, t graph.Tenant, sessions map[graph.Position]bool, in Revisions) iter.Seq2[*logpb.EventPlace, error] {
	after := store.EventKey{Revision: max(in.First, 1) - 1, Ordinal: math.MaxUint32}
	wanted := func(session graph.Position) bool { return len(sessions) == 0 || sessions[session] }
	return func(yield func(*logpb.EventPlace, error) bool) {
		view := snap.Whole(t)
		for row, err := range snap.EventsFunc(t, after, wanted) {
			if row.Key.Revision > in.Last {
				return
			}
			if err == nil && !wanted(row.Session) {
				continue
			}
			e, there := &logpb.StoredEvent{}, false
			if err == nil {
				err = proto.Unmarshal(row.Body, e)
			}
			if err == nil {
				there, err = refersToExistingRecord(view, e)
			}
			if err == nil && (there || IsHusk(e)) {
				continue
			}
			if !yield(&logpb.EventPlace{Revision: uint64(row.Key.Revision), Ordinal: row.Key.Ordinal}, err) || err != nil {
				return
			}
		}
	}
}

// FormerPositions returns the positions of deleted sessions, for those that retained events still refer to.
func (m *Machine) FormerPositions(t graph.Tenant, ids map[string]bool) (map[string]graph.Position, error) {
	snap := m.store.Snapshot()
	defer snap.Close()
	found := map[string]graph.Position{}
	for row, err := range snap.Events(t, store.EventKey{}, 0) {
		e := &logpb.StoredEvent{}
		if err == nil {
			err = proto.Unmarshal(row.Body, e)
		}
		if err != nil {
			return nil, err
		}
		if ids[e.SessionId] {
			found[e.SessionId] = row.Session
		}
	}
	return found, nil
}

// outcomesOfGone yields the request ids of idempotency records that name a missing record.
func outcomesOfGone(snap *store.Snapshot, t graph.Tenant) iter.Seq2[[RequestIDBytes]byte, error] {
	return func(yield func([RequestIDBytes]byte, error) bool) {
		view := snap.Whole(t)
		tenant, err := snap.Tenant(t)
		if err != nil {
			yield([RequestIDBytes]byte{}, err)
			return
		}
		for row, err := range snap.Outcomes(t, [RequestIDBytes]byte{}) {
			erased := tenant.GetState() >= tenantDeleting // all records of a deleted tenant are erased
			if err == nil && !erased {
				erased, err = namesMissingRecord(view, row.Body)
			}
			if err != nil {
				yield(row.ID, err)
				return
			}
			if erased && !yield(row.ID, nil) {
				return
			}
		}
	}
}

// namesMissingRecord reports whether an idempotency record names a missing record.
func namesMissingRecord(v graph.View, body []byte) (bool, error) {
	o := &logpb.Outcome{}
	if err := proto.Unmarshal(body, o); err != nil {
		return false, err
	}
	ids := o.NodeIds
	if o.ResourceType == "session" || o.ResourceType == "node" {
		ids = append(ids, o.ResourceName)
	}
	for _, id := range ids {
		if _, ok, err := v.NodeByID(id); err != nil || !ok {
			return err == nil, err
		}
	}
	if o.EdgeId == "" {
		return false, nil
	}
	_, ok, err := v.EdgeByID(o.EdgeId)
	return err == nil && !ok, err
}
