package selection

// This file finds out whether a read selects archived sessions, whose texts are not in the graph.

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// ArchivedWarning is the warning of a read that may have missed records in archives.
const ArchivedWarning = "archived sessions were not searched: `memory-graph archive list` shows them, and " +
	"`memory-graph archive restore SESSION` makes one searchable"

// maxArchivesRead bounds the archives that HasArchived reads. If more archives may belong to the user, as happens with
// masked users, it reports true without reading them.
const maxArchivesRead = 1000

// HasArchived reports whether an evicted session of the scope passes the session id and the start time of a selection.
// It ignores the end time, because a call can be older than its session. newest yields the tenant's archives.
func (s *Scope) HasArchived(ctx context.Context, selected *Selection, newest iter.Seq2[store.ArchiveRow, error]) (bool, error) {
	evicted := 0
	matches := func(at graph.Position) (bool, error) {
		archive, err := s.Archive(at)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return false, err
		}
		if !stored.IsEvicted(archive) || latestTime(archive) < selected.Time.From {
			return false, nil
		}
		evicted++
		if evicted > maxArchivesRead {
			return true, nil
		}
		return s.Contains(at)
	}
	if selected.SessionID != "" {
		session, found, err := s.NodeByID(selected.SessionID)
		if err != nil || !found {
			return false, err
		}
		return matches(session.Position)
	}
	if s.isListed {
		for _, at := range s.listed {
			if ok, err := matches(at); err != nil || ok {
				return ok, err
			}
		}
		return false, nil
	}
	read := 0
	for row, err := range newest {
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
