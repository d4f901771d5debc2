package archival

// This file gives the graph the remnants of the sessions that were evicted without them.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

// A RecordVisitor receives the records of an archive in batches, the nodes first.
type RecordVisitor func([]*pb.Node, []*pb.Edge) error

func (a *Archiver) addRemnants(ctx context.Context, state *logpb.ArchiveState) error {
	if state.GetStep() != removed {
		return nil
	}
	err := a.config.Graph.AddRemnants(ctx, state, func(visit RecordVisitor) error {
		return a.readArchive(ctx, state.SessionId, state.VaultId, &batch{restore: visit})
	})
	if err != nil {
		return fmt.Errorf("read the facts of session %s from its archive: %w", state.SessionId, err)
	}
	return nil
}

// Backfill reads the archives of the evicted sessions that lack their remnants. It returns why it stopped early, and the first
// failure of a single session.
func (a *Archiver) Backfill(ctx context.Context) (stopped, ofSession error) {
	consecutive := 0
	stopped = a.forEachArchive(ctx, func(one Archived) error {
		err := a.addRemnants(ctx, one.State)
		ofSession = cmp.Or(ofSession, asFailure(err))
		consecutive++
		if err == nil || isSessionError(err) || errors.Is(err, archive.ErrKey) {
			consecutive = 0
		}
		if consecutive == maxFailures {
			return err
		}
		return ctx.Err()
	})
	return stopped, ofSession
}
