package rpc

// This file keeps the facts of a session when it is evicted, and folds them into daily totals when it expires.

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/packing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func (a Archives) keepsFacts() bool {
	return a.server.engine.FeatureLevel() >= txn.FactsLevel
}

// evicts reports whether a step removes the members of a session from the graph.
func (a Archives) evicts(ctx context.Context, next *logpb.ArchiveState) (bool, error) {
	if next.GetStep() != logpb.ArchiveStep_ARCHIVE_STEP_REMOVED {
		return false, nil
	}
	s, err := a.Look(ctx, next.SessionId)
	return s.Archive.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_ARCHIVED, err
}

// packFacts returns the blocks of a session from a copy of its archive or, if that is nil, from the graph.
func (a Archives) packFacts(ctx context.Context, sessionID string, source stored.View) ([]*pb.ArchivedFacts, error) {
	st, err := a.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if source == nil {
		source = st.Graph
	}
	return packing.PackFacts(st, source, sessionID,
		usage.ArchivedModel(source), promptcache.NewAnalyzer(source, nil).KeepCause, dataset.ArchivedResults(ctx, st, source))
}

// storeFacts stores the facts of a session. The first command also evicts it, unless that has happened.
func (a Archives) storeFacts(ctx context.Context, state *logpb.ArchiveState, source stored.View) error {
	blocks, err := a.packFacts(ctx, state.SessionId, source)
	for len(blocks) > 0 && err == nil {
		step := &logpb.SetArchive{State: state}
		for rows := 0; len(blocks) > 0 && rows < graph.MaxRowsPerApply; blocks = blocks[1:] {
			const bytesPerRow = 128
			rows += len(blocks[0].Terms) + len(blocks[0].Data)/bytesPerRow
			step.Facts = append(step.Facts, blocks[0])
		}
		_, err = a.propose(ctx, &logpb.Command{Operation: &logpb.Command_SetArchive{SetArchive: step}})
	}
	return err
}

// AddFacts stores the facts of an evicted session that lacks them. read passes on the records of its archive. Below feature
// level 4 it returns [archival.ErrFactsLater].
func (a Archives) AddFacts(ctx context.Context, state *logpb.ArchiveState, read func(archival.RecordVisitor) error) error {
	if !a.keepsFacts() {
		return archival.ErrFactsLater
	}
	st, err := a.server.engine.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	complete, err := facts.Complete(st.Graph, state.SessionId)
	st.Close()
	if err != nil || complete {
		return err
	}
	scratch := facts.NewScratch(state.SessionId)
	defer scratch.Close()
	if err := read(scratch.Add); err != nil {
		return err
	}
	view, err := scratch.View()
	if err != nil {
		return err
	}
	return a.storeFacts(ctx, state, view)
}

// maxFolds bounds how often the totals of an expiring session are computed.
const maxFolds = 4

// proposeExpiry proposes the command that deletes an expired session, after setting its field totals.
func (a Archives) proposeExpiry(ctx context.Context, sessionID string, c *logpb.Command, totals **logpb.WriteRecords) (err error) {
	for attempt := 1; ; attempt++ {
		if a.keepsFacts() {
			*totals, err = (&usage.Service{Graph: a.server.engine}).Fold(ctx, sessionID)
			if err != nil {
				return fmt.Errorf("add session %s to the daily totals: %w", sessionID, err)
			}
			if attempt == maxFolds { // constant writes must not keep a session beyond its period
				(*totals).Sessions = nil
			}
		}
		_, err = a.propose(ctx, c)
		if !txn.HasReason(err, graph.ReasonPlanStale) || attempt == maxFolds {
			return err
		}
	}
}

// explainMissing makes the error for an archived id say so, whichever call was given the id.
func (s *Server) explainMissing(c *call, err error) error {
	missing, ok := errors.AsType[*graph.Error](err)
	if !ok || missing.Kind != graph.NotFound || missing.ResourceName == "" || missing.Reason != "" {
		return err
	}
	snap := s.machine.Store().Snapshot()
	defer snap.Close()
	if explained := recorded.ExplainMissing(snap.View(c.Tenant), missing); explained != missing {
		return explained
	}
	return err
}
