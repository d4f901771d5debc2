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
	if err != nil {
		before.Close()
		return err
	}
	marks := transfer.DeletionMarks(before.Digester(), session.Node)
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
	if _, stays, err := after.Graph.NodeByID(id); err != nil || stays {
		return cmp.Or(removeErr, err)
	}
	if err := transfer.MarkDeleted(ctx, c.Engine, after, marks); err != nil {
		c.Logger.Warn("`import --follow` may store a deleted session again", "session", id, "error", err)
	}
	if history == nil {
		return removeErr
	}
	if err := history.DeleteIfOrphaned(ctx, after); err != nil {
		return fmt.Errorf("session %s is deleted, but not the Agents SDK's history of its key: %w", id, err)
	}
	return removeErr
}
