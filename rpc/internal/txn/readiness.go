package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// AtLevel2 reports whether this node has applied feature level 2. The level never falls, but a node that lags may not
// have seen it rise.
func (e *Engine) AtLevel2() bool { return e.Machine.Store().System().FeatureLevel >= 2 }

// RequireLevel2 refuses an action unless the cluster is at feature level 2. action is the subject of the message. This
// node may lag, so it waits for a read index before it refuses.
func (e *Engine) RequireLevel2(ctx context.Context, action string) error {
	if e.AtLevel2() {
		return nil
	}
	if err := e.Barrier(ctx); err != nil || e.AtLevel2() {
		return err
	}
	return &graph.Error{Kind: graph.Precondition, Reason: "FEATURE_LEVEL", Message: fmt.Sprintf(
		"%s needs feature level 2, and this cluster is at level %d: upgrade every node, then run `memory-graph cluster finalize`",
		action, e.Machine.Store().System().FeatureLevel)}
}

// checkNodeFields refuses a command whose nodes have fields of feature level 2 below that level. A node of the previous
// release would drop them, and diverge.
func (e *Engine) checkNodeFields(ctx context.Context, c *logpb.Command) error {
	isNew := func(n *pb.Node) bool {
		u := n.GetResponse().GetTokenUsage()
		return n.GetRecording() != nil || u.GetCachedTokens()|u.GetCacheCreationTokens()|u.GetReasoningTokens() != 0
	}
	if !slices.ContainsFunc(c.GetCreateNodes().GetNodes(), isNew) && !slices.ContainsFunc(c.GetImport().GetNodes(), isNew) && !isNew(c.GetUpdateNode().GetNode()) {
		return nil
	}
	return e.RequireLevel2(ctx, "storing recorded calls, or counts of cached or reasoning tokens,")
}

// AwaitBootstrap waits until this node has applied the bootstrap command, which holds the cluster's id and key. Every
// read and write begins here, so on a restored cluster it also holds calls until known erasures are applied.
func (e *Engine) AwaitBootstrap(ctx context.Context) error {
	for {
		changed := e.Machine.Changed()
		if e.Machine.Store().System().ClusterID != "" {
			return e.awaitErasureReplay(ctx)
		}
		select {
		case <-changed:
		case <-e.Stop.Done():
			return ErrStopping
		case <-ctx.Done():
			if why := e.Log.Ready(); why != nil {
				return fmt.Errorf("%w: %w", why, ctx.Err())
			}
			return ctx.Err()
		}
	}
}

// ErrStopping ends calls when the server shuts down.
var ErrStopping error = &LogError{Kind: Stopping, NotProposed: true, Err: errors.New("this node is shutting down")}

// ErrErasureReplay refuses a call that waited in vain for the replay of erasures.
var ErrErasureReplay = errors.New("this cluster was restored from a backup and serves once it has applied the erasure receipts at --backup-to; " +
	"if that takes long, see the leader's log")

// ErasureReplayPending reports whether this node must still hold calls. The replay never starts again once it has ended.
func (e *Engine) ErasureReplayPending() bool {
	if !e.AwaitErasureReplay || e.replayed.Load() {
		return false
	}
	rows := e.Machine.Store()
	if rows.System().ClusterID == "" {
		return false // a joining node has no state yet; AwaitBootstrap asks again when it has
	}
	pending := jobs.ErasureReplayPending(rows)
	if !pending {
		e.replayed.Store(true)
	}
	return pending
}

// awaitErasureReplay holds a call that uses the graph until the replay has ended, for at most Config.LeaderTimeout. The
// server's own work is not held: the replay is part of it.
func (e *Engine) awaitErasureReplay(ctx context.Context) error {
	if !e.ErasureReplayPending() || !CallOf(ctx).NeedsState {
		return nil
	}
	timeout := time.NewTimer(e.LeaderTimeout)
	defer timeout.Stop()
	for {
		changed := e.Machine.Changed()
		if !e.ErasureReplayPending() {
			return nil
		}
		select {
		case <-changed:
		case <-e.Stop.Done():
			return ErrStopping
		case <-timeout.C:
			return ErrErasureReplay
		case <-ctx.Done():
			return ErrErasureReplay
		}
	}
}
