// Package deletion does what the deletion or expiry of a session requires outside the session.
//
// It does not delete the session itself: packages graphapi and archives do.
package deletion

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
)

// afterDeletionTimeout bounds the work after a session's deletion, which goes on if the caller disconnects.
const afterDeletionTimeout = time.Minute

// A Cleaner wraps the deletion of sessions.
type Cleaner struct {
	Engine   *txn.Engine
	Memories *memory.Service
	Logger   hclog.Logger
}

// Around calls remove, which deletes a session, and then deletes the history of its key if no other session has that
// key. The history cannot go first, because remove may be refused. The caller has waited for recent writes, when it kept
// the session's subjects.
func (c *Cleaner) Around(ctx context.Context, id string, expires bool, remove func() error) error {
	before, err := c.Engine.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	session, err := stored.Decode(before.Graph.NodeByID(id))
	var marks [][]byte
	if err == nil {
		marks, err = transfer.DeletionMarks(before, session)
	}
	if err != nil {
		before.Close()
		return err
	}
	history, err := c.Memories.HistoryOf(ctx, before, session.Node, expires)
	before.Close()
	if err != nil {
		return fmt.Errorf("find the history of session %s: %w", id, err)
	}
	removeErr := remove() // after an error too, the session may be gone
	if history == nil && marks == nil {
		return removeErr
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), afterDeletionTimeout)
	defer cancel()
	after, err := c.Engine.OpenCurrentSnapshot(ctx)
	if err != nil {
		return cmp.Or(removeErr, err)
	}
	defer after.Close()
	stays, isDoomed, err := stateOf(after, id)
	if err != nil || !isDoomed {
		return cmp.Or(removeErr, err)
	}
	if err := lasting.Deleted.Store(ctx, c.Engine, after, marks, c.Engine.Clock()); err != nil {
		c.Logger.Warn("`import --follow` may store a deleted session again", "session", id, "error", err)
	}
	if history == nil || stays {
		return removeErr
	}
	if err := history.DeleteIfOrphaned(ctx, after); err != nil {
		return fmt.Errorf("session %s is deleted, but not the Agents SDK's history of its key: %w", id, err)
	}
	return removeErr
}

// stateOf reports whether a session still exists, and whether it is gone or only waits for the deletion of its archive. The
// latter has lost its remnants, so its marks cannot wait.
func stateOf(st *txn.Snapshot, id string) (stays, isDoomed bool, _ error) {
	rec, stays, err := st.Graph.NodeByID(id)
	if err != nil || !stays {
		return false, true, err
	}
	state, _, err := st.Graph.Session(rec.Position)
	if err != nil || state.State != graph.SessionArchived {
		return true, false, err
	}
	archive, err := st.Graph.Archive(rec.Position)
	return true, archive.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING, err
}
