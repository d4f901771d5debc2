package search

// This file finds out whether a search selects archived sessions, whose texts the index does not have.

import (
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// isArchivable reports whether archival removes the texts of a searchable type.
func isArchivable(t pb.NodeType) bool {
	return t != sessionType && t != stored.MemoryType && t != pb.NodeType_NODE_TYPE_TEMPLATE
}

// selectsArchived reports whether an evicted session passes the filters on sessions.
func (s *searcher) selectsArchived(rows *derived.Reader) (bool, error) {
	if types := s.request.Types; len(types) > 0 && !slices.ContainsFunc(types, isArchivable) {
		return false, nil
	}
	selected, err := selectionOf(s.request)
	if err != nil {
		return false, err
	}
	view := rows.Snapshot.View(rows.Tenant)
	scope := selection.NewScope(view, s.lookup, selected.Metadata)
	if s.owners != nil {
		scope.SetSessions(slices.Collect(maps.Keys(s.owners)))
	}
	return scope.HasArchived(s.ctx, selected, rows.Snapshot.NewestArchives(rows.Tenant))
}
