package archival

// This file commits the steps of an archival through the log.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// errConcurrentArchival means that another caller has advanced the session's archival.
var errConcurrentArchival = errors.New("another caller is archiving it")

// advance is commitStep for the steps of a run. It drops the copy of the session with its metadata, which apply takes
// from the stored state, so that neither the commands nor a page hold it.
func (a *Archiver) advance(ctx context.Context, state *logpb.ArchiveState, to logpb.ArchiveStep) (*logpb.ArchiveState, error) {
	next, err := a.commitStep(ctx, state, to)
	if err != nil {
		return nil, err
	}
	return &logpb.ArchiveState{
		SessionId: next.SessionId, Step: next.Step, ArchiveId: next.ArchiveId, VaultId: next.VaultId, Digest: next.Digest,
		Policy: next.Policy, Changed: next.Changed, Older: next.Older, Nodes: next.Nodes,
	}, nil
}

// commitStep commits a step through the log and returns the resulting state.
func (a *Archiver) commitStep(ctx context.Context, state *logpb.ArchiveState, to logpb.ArchiveStep) (*logpb.ArchiveState, error) {
	return a.commitStepUnder(ctx, nil, state, to)
}

// commitStepUnder is commitStep on behalf of a retention policy: it is refused unless p still applies to the session. p
// may be nil.
func (a *Archiver) commitStepUnder(ctx context.Context, p *logpb.RetentionPolicy, state *logpb.ArchiveState, to logpb.ArchiveStep) (*logpb.ArchiveState, error) {
	next := proto.CloneOf(state)
	next.Step, next.Problem = to, ""
	if err := a.config.Graph.Step(ctx, &logpb.SetArchive{State: next, Policy: p}); err != nil {
		return nil, err
	}
	isResult := func(now *logpb.ArchiveState) bool { return now.GetStep() == to && now.GetArchiveId() == next.ArchiveId }
	now, err := a.config.Graph.LocalState(ctx, state.SessionId)
	if err == nil && isResult(now) && now.Changed > state.Changed {
		return now, nil
	}
	s, err := a.config.Graph.State(ctx, state.SessionId)
	if err != nil {
		return nil, err
	}
	if !isResult(s.Archive) {
		return nil, fmt.Errorf("session %s: %w", state.SessionId, errConcurrentArchival)
	}
	return s.Archive, nil
}

// recordError logs why an archival or restore failed and stores the text in the archival state, where operators see it.
// Storing is best effort. A cancellation or a lost race with another caller is not recorded.
func (a *Archiver) recordError(ctx context.Context, id string, problem error) {
	if ctx.Err() != nil || errors.Is(problem, graph.Stale) || errors.Is(problem, errConcurrentArchival) {
		return
	}
	a.config.Logger.Warn("could not archive or restore a session", "session", id, "error", problem)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := a.config.Graph.State(ctx, id)
	if err != nil || s.Archive.GetArchiveId() == "" {
		return
	}
	next := proto.CloneOf(s.Archive)
	next.Problem = truncate.Bytes(problem.Error(), maxProblemBytes)
	if err := a.config.Graph.Step(ctx, &logpb.SetArchive{State: next}); err != nil {
		a.config.Logger.Debug("could not record an archival error", "session", id, "error", err)
	}
}
