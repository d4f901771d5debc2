package search

// This file finds out whether a search selects archived sessions, whose texts the index does not have.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const archivedWarning = "archived sessions were not searched: `memory-graph archive list` shows them, and " +
	"`memory-graph archive restore SESSION` makes one searchable"

// maxArchivesRead bounds the archives that a search reads. If more archives may belong to the user, as happens with
// masked users, the search warns without reading them.
const maxArchivesRead = 1000

// isArchivable reports whether archival removes the texts of a searchable type.
func isArchivable(t pb.NodeType) bool {
	return t != sessionType && t != stored.MemoryType && t != pb.NodeType_NODE_TYPE_TEMPLATE
}

// selectsArchived reports whether an evicted session passes the filters on sessions. It ignores `before`, because a call
// can be older than its session.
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
	evicted := 0
	matches := func(at graph.Position) (bool, error) {
		archive, err := view.Archive(at)
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return false, err
		}
		if !stored.IsEvicted(archive) || latestTime(archive) < selected.Time.From {
			return false, nil
		}
		evicted++
		if evicted > maxArchivesRead {
			return true, nil
		}
		return scope.Contains(at)
	}
	if selected.SessionID != "" {
		session, found, err := view.NodeByID(selected.SessionID)
		if err != nil || !found {
			return false, err
		}
		return matches(session.Position)
	}
	if s.owners != nil {
		for at := range s.owners {
			if ok, err := matches(at); err != nil || ok {
				return ok, err
			}
		}
		return false, nil
	}
	read := 0
	for row, err := range rows.Snapshot.NewestArchives(rows.Tenant) {
		if err != nil || read == maxArchivesRead {
			return false, err
		}
		read++
		if ok, err := matches(row.Session); err != nil || ok {
			return ok, err
		}
	}
	return false, nil
}

// latestTime bounds the times of an archive's nodes. It adds an hour to the last write, because a client's clock may be
// ahead.
func latestTime(archive *logpb.ArchiveState) int64 {
	return archive.GetSession().GetUpdatedAt().AsTime().Add(time.Hour).UnixNano()
}
