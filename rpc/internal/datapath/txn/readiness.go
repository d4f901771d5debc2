package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// RequireLevel refuses an action unless the cluster has a feature level. action is the subject of the message. This
// node may lag, so it waits for a read index before it refuses.
func (e *Engine) RequireLevel(ctx context.Context, level uint32, action string) error {
	if e.Machine.Store().System().FeatureLevel >= level {
		return nil
	}
	err := e.Barrier(ctx)
	now := e.Machine.Store().System().FeatureLevel
	if err != nil || now >= level {
		return err
	}
	return &graph.Error{Kind: graph.Precondition, Reason: "FEATURE_LEVEL", Message: fmt.Sprintf(
		"%s needs feature level %d, and this cluster is at level %d: upgrade every node, then run `memory-graph cluster finalize`",
		action, level, now)}
}

// checkNodeFields refuses a command whose nodes have fields of a feature level that the cluster has not reached. A node
// of an earlier release would drop them, and diverge.
func (e *Engine) checkNodeFields(ctx context.Context, c *logpb.Command) error {
	level := uint32(fsm.ServingLevel)
	for _, nodes := range [][]*pb.Node{c.GetCreateNodes().GetNodes(), c.GetImport().GetNodes(), {c.GetUpdateNode().GetNode()}} {
		for _, n := range nodes {
			level = max(level, levelOf(n))
		}
	}
	if level == fsm.ServingLevel {
		return nil
	}
	return e.RequireLevel(ctx, level, "storing a field that a later release has added")
}

// levelOf returns the lowest feature level that serves data and can store a node. Each field that a level above
// [fsm.ServingLevel] adds to a node needs a case here.
func levelOf(n *pb.Node) uint32 {
	describesMemory := func(link *pb.RecalledPassage) bool { return link.GetWhole() || link.GetExpiresAt() != 0 }
	if r := n.GetRecording(); r.GetValueSince() != 0 || slices.ContainsFunc(r.GetRecalled(), describesMemory) {
		return Level9
	}
	if n.GetRecording().GetCall().GetMedia() != nil {
		return Level9
	}
	return fsm.ServingLevel
}

// Level9 is the feature level of release 0.11.0. What it adds is listed in fsm/testdata/levels/9.txt.
const Level9 = 9

// HasLevel reports whether the snapshot of a draft has a feature level.
func (d *Draft) HasLevel(level uint32) bool { return d.Snap.System().FeatureLevel >= level }

// Digester returns the digester of the call's tenant, for work that precedes a snapshot.
func (e *Engine) Digester(ctx context.Context) (subject.Digester, error) {
	err := e.AwaitBootstrap(ctx)
	return subject.Digester{Key: e.Machine.Store().System().Key, Tenant: TenantOf(ctx)}, err
}

// AwaitBootstrap waits until this node has applied the bootstrap command, which holds the cluster's id and key. Every
// read and write begins here, so on a restored cluster it also holds calls until known erasures are applied.
func (e *Engine) AwaitBootstrap(ctx context.Context) error {
	for {
		changed := e.Machine.Changed()
		if e.Machine.Store().System().ClusterID != "" {
			if err := e.AwaitServingLevel(ctx); err != nil {
				return err
			}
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

// ErrErasureReplay refuses a call that timed out waiting for the replay of erasures.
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
