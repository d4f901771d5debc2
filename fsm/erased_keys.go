package fsm

import (
	"crypto/hmac"
	"crypto/sha256"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// The erasure of a session key is remembered for 24 hours, so that calls which are still in an exporter's queue do not
// bring the session back. It is stored as an idempotency record that holds a refusal, because those already expire, are
// backed up, and are deleted with their tenant.

// ErasedKeyID returns the request id under which the erasure of a key is remembered. Apply does so for the lookup keys
// of sessions. A refused command with this id does it for any other key.
func ErasedKeyID(sys *store.System, key []byte) [RequestIDBytes]byte {
	mac := hmac.New(sha256.New, sys.Key[:])
	mac.Write(append([]byte("erased key"), key...))
	id := [RequestIDBytes]byte(mac.Sum(nil))
	id[0] |= 0x80 // generated request ids begin with 0
	return id
}

// rememberErasedKeys records the keys of the sessions of an erasure that begins now.
func (a *applier) rememberErasedKeys(e *logpb.Erasure) error {
	t, sys := graph.Tenant(e.OfTenant), a.batch.System()
	if sys.FeatureLevel < 2 || e.WholeTenant {
		return nil
	}
	o := &logpb.Outcome{Kind: uint32(graph.Precondition), Message: errErased, Expires: sys.Instant + int64(clientKeyTTL)}
	for _, s := range e.Sessions {
		rec, ok, err := a.batch.Tx(t).Unhidden().NodeAt(graph.Position(s.Position))
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		n, err := rec.Node()
		if err != nil {
			return err
		}
		for _, key := range n.GetRecording().GetSessionKeys() {
			a.batch.PutOutcome(t, ErasedKeyID(sys, key), o.Expires, graph.Encode(o))
		}
	}
	return nil
}

// KeyErasedAt returns when the erasure of this key began, or 0 if none did in the 24 hours before
// now. Times are Unix nanoseconds.
func KeyErasedAt(snap *store.Snapshot, t graph.Tenant, key []byte, now int64) (int64, error) {
	sys := snap.System()
	row, ok, err := snap.Outcome(t, ErasedKeyID(&sys, key))
	if err != nil || !ok {
		return 0, err
	}
	return markedAt(row, max(now, sys.Instant))
}

// markedAt returns when a mark was stored, or 0 if it has expired by now.
func markedAt(row []byte, now int64) (int64, error) {
	var o logpb.Outcome
	if err := proto.Unmarshal(row, &o); err != nil || o.Expires <= now {
		return 0, err
	}
	return o.Expires - int64(clientKeyTTL), nil
}

// checkUnerased refuses a plan if an erasure has marked one of its keys since it was made.
func (a *applier) checkUnerased(t graph.Tenant, w *logpb.WriteRecords) error {
	sys := a.batch.System()
	for _, key := range w.Unerased {
		row, ok, err := a.batch.Outcome(t, ErasedKeyID(sys, key))
		var at int64
		if ok {
			at, err = markedAt(row, sys.Instant)
		}
		if err != nil {
			return err
		}
		if at != 0 {
			return errErasedMeanwhile
		}
	}
	return nil
}

var errErasedMeanwhile = &graph.Error{Kind: graph.Stale, Reason: graph.ReasonPlanStale, Message: "the subject was erased concurrently; try again"}
