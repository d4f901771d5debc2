package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Lifetimes of idempotency records, measured in commit timestamps: for ids derived from a client's idempotency key, and
// for ids from MintRequestID (docs/internals/decisions.md, D4).
const (
	clientKeyTTL   = 24 * time.Hour
	generatedIDTTL = 15 * time.Minute
)

// MintRequestID generates a unique request id for a command that has no idempotency key. The id begins with a zero byte
// and the time, so it usually sorts after all stored ids and the store can skip the duplicate lookup (see
// fsm/store/write_cache.go).
func MintRequestID(now time.Time, random io.Reader) []byte {
	id := binary.BigEndian.AppendUint64(make([]byte, 0, RequestIDBytes), uint64(now.UnixMilli())<<8)
	id = id[:RequestIDBytes]
	_, _ = io.ReadFull(random, id[7:]) // crypto/rand never fails
	return id
}

// MaxOutcomes limits the idempotency records of one tenant. At the limit new idempotency keys are refused; no unexpired
// record is evicted.
const MaxOutcomes = 20_000_000

// expiredPerCommand is how many expired idempotency records each command removes. An expired record counts as absent
// whether or not it has been removed, and two per command outpace the one that a command adds.
const expiredPerCommand = 2

func (a *applier) expireIdempotencyRecords(now int64) {
	if _, err := a.batch.ExpireOutcomes(now, expiredPerCommand); err != nil {
		panic(fmt.Errorf("expire idempotency records: %w", err))
	}
}

// checkKeyLimit returns a refusal and true if the command has an idempotency key and its tenant is at the limit.
func (a *applier) checkKeyLimit(c *logpb.Command) (Result, bool) {
	if !c.Keyed {
		return Result{}, false
	}
	n, err := a.batch.CountOutcomes(tenantOf(c))
	if err != nil {
		panic(fmt.Errorf("count idempotency records: %w", err))
	}
	return Result{Revision: a.revision, Err: &graph.Error{
		Kind: graph.Exhausted, Field: "idempotency-key", Reason: "IDEMPOTENCY_KEYS",
		Message: "idempotency-key: too many keys of the last 24 hours are remembered; wait or send the request without one",
	}}, n >= a.maxRequestIDs
}

// findDuplicate returns the recorded result and true if the command's request id has been applied before.
func (a *applier) findDuplicate(c *logpb.Command) (Result, bool) {
	if len(c.RequestId) == 0 {
		return Result{}, false
	}
	row, ok, err := a.batch.Outcome(tenantOf(c), [RequestIDBytes]byte(c.RequestId))
	if err != nil {
		panic(fmt.Errorf("read idempotency record: %w", err))
	}
	if !ok {
		return Result{}, false
	}
	result, ok, err := replayResult(a.batch.Tx(tenantOf(c)), row, c.Fingerprint, a.batch.System().Instant)
	if err != nil {
		panic(fmt.Errorf("read idempotency record: %w", err))
	}
	result.Revision = a.revision
	return result, ok
}

// Recall looks up the idempotency record of a request in the local state, without going through the log. ok is false if
// there is no record or it has expired by now (Unix nanoseconds). The caller supplies now because the commit timestamp
// does not advance while there are no writes.
func (m *Machine) Recall(t graph.Tenant, requestID, fingerprint []byte, now int64) (result Result, ok bool, err error) {
	if len(requestID) != RequestIDBytes {
		return Result{}, false, fmt.Errorf("look up idempotency record: request id of %d bytes, want %d", len(requestID), RequestIDBytes)
	}
	snap := m.store.Snapshot()
	defer snap.Close()
	row, ok, err := snap.Outcome(t, [RequestIDBytes]byte(requestID))
	if err != nil || !ok {
		return Result{}, false, err
	}
	result, ok, err = replayResult(snap.View(t), row, fingerprint, max(now, snap.System().Instant))
	result.Revision = Revision(snap.System())
	return result, ok, err
}

// replayResult rebuilds a result from an idempotency record: the same refusal, or the current state of the records that
// the command returned. It returns false if the record has expired.
func replayResult(v graph.View, row, fingerprint []byte, now int64) (Result, bool, error) {
	var o logpb.Outcome
	if err := proto.Unmarshal(row, &o); err != nil {
		return Result{}, false, err
	}
	if seeded.ExpiryUsesLocalClock {
		now = seeded.Now()
	}
	if o.Expires <= now || seeded.SkipIdempotencyCheck {
		return Result{}, false, nil
	}
	if !bytes.Equal(o.Fingerprint, fingerprint) {
		return Result{Err: &graph.Error{
			Kind: graph.Invalid, Field: "idempotency-key", Reason: graph.ReasonKeyReused,
			Message: "idempotency-key: was used for another request; use a new key for a new request",
		}}, true, nil
	}
	if o.Kind != 0 {
		return Result{Replayed: true, Err: &graph.Error{
			Kind: graph.Kind(o.Kind), Message: o.Message, Field: o.Field, Reason: o.Reason,
			ResourceType: o.ResourceType, ResourceName: o.ResourceName,
		}}, true, nil
	}
	result := Result{Replayed: true}
	if o.ImportCounts != nil {
		i := o.ImportCounts
		result.Imported = graph.Imported{
			NodesCreated: i.NodesCreated, NodesUnchanged: i.NodesUnchanged,
			EdgesCreated: i.EdgesCreated, EdgesUnchanged: i.EdgesUnchanged, EdgesLeftOut: i.EdgesLeftOut,
		}
	}
	var err error
	last := graph.Position(o.Position)
	if result.Nodes, err = replayNodes(v, o.NodeIds, last); err == nil && o.EdgeId != "" {
		result.Edge, err = replayEdge(v, o.EdgeId, last)
	}
	var gone *graph.Error
	if errors.As(err, &gone) {
		return Result{Replayed: true, Err: gone}, true, nil
	}
	return result, true, err
}

// replayNodes reads the nodes that a command returned. A node with the same id but a position after last is a different
// node, unless it was restored from an archive.
func replayNodes(v graph.View, ids []string, last graph.Position) ([]*pb.Node, error) {
	var nodes []*pb.Node
	size := 0
	for _, id := range ids {
		rec, ok, err := v.NodeByID(id)
		if err != nil {
			return nil, err
		}
		if !ok || rec.Position > last && rec.Ordinal != graph.Untold {
			return nil, sinceDeleted("node", id)
		}
		size += len(rec.Wire)
		if size > graph.MaxReplyBytes {
			return nil, &graph.Error{Kind: graph.Exhausted, Reason: graph.ReasonReplyTooLarge, Message: fmt.Sprintf(
				"the request took effect, but its records have grown since, to more than the %d bytes of a reply: read them one by one", graph.MaxReplyBytes)}
		}
		n, err := graph.Present(v, rec)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func replayEdge(v graph.View, id string, last graph.Position) (*pb.Edge, error) {
	rec, ok, err := v.EdgeByID(id)
	if err != nil {
		return nil, err
	}
	if ok && rec.Position > last {
		from, _, err := v.NodeAt(rec.From) // an edge is restored together with one of its endpoints
		if err != nil {
			return nil, err
		}
		to, _, err := v.NodeAt(rec.To)
		if err != nil {
			return nil, err
		}
		ok = from.Ordinal == graph.Untold || to.Ordinal == graph.Untold
	}
	if !ok {
		return nil, sinceDeleted("edge", id)
	}
	return rec.Edge()
}

func sinceDeleted(resource, id string) error {
	return &graph.Error{
		Kind: graph.NotFound, Reason: graph.ReasonResultDeleted, ResourceType: resource, ResourceName: id,
		Message: "the request took effect, but its " + resource + " " + id + " has been deleted since",
	}
}

// saveIdempotencyRecord stores the result of a command under its request id.
//
// The Message, Field, Reason and resource of a refusal are stored here, and the record is part of the state digest. The
// text of every refusal that apply can produce, in this package and in graph, is therefore replicated state: rewording
// one makes replicas of different releases diverge. Such a change needs a new feature level.
func (a *applier) saveIdempotencyRecord(c *logpb.Command, r Result) {
	var refusal *graph.Error
	stale := errors.As(r.Err, &refusal) && (refusal.Reason == graph.ReasonTemplateStale || refusal.Reason == graph.ReasonPlanStale)
	if len(c.RequestId) == 0 || stale {
		return // the proposer renders or plans again, and retries under the same id
	}
	if a.skipsIdempotencyRecord(c, refusal) {
		return
	}
	ttl := generatedIDTTL
	if c.Keyed {
		ttl = clientKeyTTL
	}
	sys := a.batch.System()
	o := &logpb.Outcome{Fingerprint: c.Fingerprint, Expires: sys.Instant + int64(ttl), Position: sys.Position}
	if refusal != nil {
		o.Kind = uint32(refusal.Kind)
		o.Message = refusal.Message
		o.Field = refusal.Field
		o.Reason = refusal.Reason
		o.ResourceType, o.ResourceName = refusal.ResourceType, refusal.ResourceName
	}
	for _, n := range r.Nodes {
		o.NodeIds = append(o.NodeIds, n.Id)
	}
	o.EdgeId = r.Edge.GetId()
	if r.Imported != (graph.Imported{}) {
		o.ImportCounts = &logpb.ImportCounts{
			NodesCreated: r.Imported.NodesCreated, NodesUnchanged: r.Imported.NodesUnchanged,
			EdgesCreated: r.Imported.EdgesCreated, EdgesUnchanged: r.Imported.EdgesUnchanged, EdgesLeftOut: r.Imported.EdgesLeftOut,
		}
	}
	a.batch.PutOutcome(tenantOf(c), [RequestIDBytes]byte(c.RequestId), o.Expires, graph.Encode(o))
}
