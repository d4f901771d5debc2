package archives

import (
	"context"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/packing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// evicts reports whether a step removes the members of a session from the graph.
func (g Graph) evicts(ctx context.Context, next *logpb.ArchiveState) (bool, error) {
	if next.GetStep() != logpb.ArchiveStep_ARCHIVE_STEP_REMOVED {
		return false, nil
	}
	if now, err := g.LocalState(ctx, next.SessionId); err == nil && now != nil && now.Changed == next.Changed {
		return now.Step == logpb.ArchiveStep_ARCHIVE_STEP_ARCHIVED, nil // apply refuses the step after any other state
	}
	s, err := g.State(ctx, next.SessionId)
	return s.Archive.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_ARCHIVED, err
}

// packRemnants returns the blocks of a session from a copy of its archive or, if that is nil, from the graph.
func (g Graph) packRemnants(ctx context.Context, sessionID string, source graph.View) ([]*pb.ArchivedFacts, error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	st.Graph = st.Graph.Memoized()
	if source == nil {
		source = st.Graph
	}
	return packing.PackRemnants(st, source, sessionID,
		usage.ArchivedModel(source), promptcache.NewAnalyzer(source, nil).KeepCause, dataset.ArchivedResults(ctx, st, source))
}

// storeRemnants stores the remnants of a session. The first command also evicts it, unless that has happened.
func (g Graph) storeRemnants(ctx context.Context, state *logpb.ArchiveState, source graph.View) error {
	blocks, err := g.packRemnants(ctx, state.SessionId, source)
	if err != nil {
		return err
	}
	for len(blocks) > 0 {
		step := &logpb.SetArchive{State: state}
		for rows := 0; len(blocks) > 0 && rows < graph.MaxRowsPerApply; blocks = blocks[1:] {
			const bytesPerRow = 128
			rows += len(blocks[0].Terms) + len(blocks[0].Data)/bytesPerRow
			step.Facts = append(step.Facts, blocks[0])
		}
		if _, err := g.propose(ctx, &logpb.Command{Operation: &logpb.Command_SetArchive{SetArchive: step}}); err != nil {
			return err
		}
	}
	return nil
}

// AddRemnants stores the remnants of an evicted session that lacks them. read passes on the records of its archive.
func (g Graph) AddRemnants(ctx context.Context, state *logpb.ArchiveState, read func(archival.RecordVisitor) error) error {
	st, err := g.engine.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	complete, err := remnants.Complete(st.Graph, state.SessionId)
	st.Close()
	if err != nil || complete {
		return err
	}
	scratch := remnants.NewScratch(state.SessionId)
	defer scratch.Close()
	if err := read(scratch.Add); err != nil {
		return err
	}
	view, err := scratch.View()
	if err != nil {
		return err
	}
	return g.storeRemnants(ctx, state, view)
}

// ExplainMissing changes the error for an archived id to say that it is archived, whichever call was given the id.
func (s *Service) ExplainMissing(tenant graph.Tenant, err error) error {
	missing, ok := errors.AsType[*graph.Error](err)
	namesMissingID := ok && missing.Kind == graph.NotFound && missing.ResourceName != ""
	if !namesMissingID || missing.Reason != "" {
		return err
	}
	snap := s.Engine.Machine.Store().Snapshot()
	defer snap.Close()
	if explained := recorded.ExplainMissing(snap.View(tenant), missing); explained != missing {
		return explained
	}
	return err
}
