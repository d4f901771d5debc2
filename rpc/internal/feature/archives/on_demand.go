package archives

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// onDemandTimeout bounds a restore that an application's request has started.
	onDemandTimeout = 10 * time.Minute
	// conflictDelay is the pause after a restore has met the sweep of the eviction, or a restore on another node.
	conflictDelay = 50 * time.Millisecond
)

// RestoreOnDemand restores a session that an application needs, unless it is being erased. It does nothing without a vault.
// audited wraps the restore, and of concurrent requests on this node only the first calls it.
func (s *Service) RestoreOnDemand(ctx context.Context, id string, audited func(restore func() error) error) error {
	if s.archiver.Load() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, onDemandTimeout)
	defer cancel()
	t, err := s.Engine.Begin(ctx, nil)
	if err != nil {
		return err
	}
	unlock, err := t.Lock("restore " + id)
	if err != nil {
		return err
	}
	defer unlock()
	if needed, err := s.needsRestore(ctx, id); err != nil || !needed {
		return err
	}
	return audited(func() error { return s.restoreWithRetries(ctx, id) })
}

// restoreWithRetries also fails if an erasure has begun meanwhile. That erasure aborts the restore, or deletes its result.
func (s *Service) restoreWithRetries(ctx context.Context, id string) error {
	for {
		_, restoreErr := s.Restore(ctx, &pb.RestoreSessionRequest{SessionId: id})
		needed, err := s.needsRestore(ctx, id)
		if !txn.HasReason(restoreErr, graph.ReasonSweeping, graph.ReasonArchiveChanged, graph.ReasonArchiveStep) {
			return cmp.Or(err, restoreErr)
		}
		if err != nil || !needed {
			return err
		}
		select {
		case <-time.After(conflictDelay):
		case <-ctx.Done():
			return restoreErr
		}
	}
}

// needsRestore reports whether a session is evicted. It returns a refusal if an erasure has selected the session.
func (s *Service) needsRestore(ctx context.Context, id string) (bool, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return false, err
	}
	defer st.Close()
	session, found, err := st.Graph.NodeByID(id)
	if err != nil || !found {
		return false, err
	}
	erasures, err := st.Erasures()
	if err != nil {
		return false, err
	}
	isSession := func(e *logpb.ErasedSession) bool { return graph.Position(e.Position) == session.Position }
	for _, e := range erasures {
		isRunning := graph.Tenant(e.OfTenant) == st.Tenant && e.Step != logpb.ErasureStep_ERASURE_STEP_DONE
		if isRunning && (e.WholeTenant || slices.ContainsFunc(e.Sessions, isSession)) {
			return false, &graph.Error{
				Kind: graph.Precondition, Reason: recorded.ReasonErased, ResourceType: "session", ResourceName: id,
				Message: fmt.Sprintf("session %s is being erased: start a new run when the erasure has deleted it", id),
			}
		}
	}
	state, err := st.Graph.Archive(session.Position)
	return stored.IsEvicted(state), err
}
