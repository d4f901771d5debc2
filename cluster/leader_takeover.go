package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// takeoverPause is how long a new leader waits before it retries a failed takeover.
const takeoverPause = 100 * time.Millisecond

// leadership is the part of a Node that handles becoming leader (this file), the leader's periodic checks
// (leader_loops.go, clock_skew.go) and leadership transfer (leader_transfer.go).
type leadership struct {
	*raftNode
	life   *lifecycle
	health *health
	writes *writePath
	fatal  func(error)

	// leaderCh is Raft's NotifyCh.
	leaderCh chan bool
	// spaceChanged is signalled when the disk has become full or has free space again.
	spaceChanged chan struct{}
	// clock supplies the timestamps of commands. It is nil on a node without peers.
	clock *jumpGuard
	// lastApplied is the latest commit timestamp in the store, and when this node applied it.
	lastApplied atomic.Pointer[clockReading]
	// failedTransfers maps a voter's node id to the latest failedTransfer to it.
	failedTransfers sync.Map
	// lastHealthTransfer is the time of the latest attempt by transferIfUnhealthy. Only watchVoters uses it.
	lastHealthTransfer time.Time
}

// watchLeadership follows Raft's leadership notifications and maintains leaderReady.
func (l *leadership) watchLeadership(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case leading := <-l.leaderCh:
			if leading {
				l.takeOver(ctx)
				continue
			}
			l.writes.transferSince.Store(0)
			if l.leaderReady.set(0) {
				l.config.Events.leader(false, l.raft.CurrentTerm())
			}
			l.writes.rejectForwarded()
		}
	}
}

// takeOver commits the first entry of the term, checks clocks and disk space, and marks the leader ready. It gives up
// if leadership is lost first.
func (l *leadership) takeOver(ctx context.Context) {
	for l.life.failed() == nil {
		if l.health.quarantined() != nil {
			l.stepDownQuarantined(ctx)
			if ctx.Err() != nil || l.raft.State() != raft.Leader {
				return
			}
			continue // its store was refilled before another voter took over
		}
		term := l.raft.CurrentTerm()
		clocks := l.startClockCheck(ctx)
		if seeded.ServeBeforeTermCommit {
			l.leaderReady.set(term)
		}
		err := l.commitFirstEntries(ctx)
		others := <-clocks
		// After a long shutdown the guard would issue old timestamps, whose request ids would then expire early.
		if !others.majority && l.clock.hasUnconfirmedJump() {
			others = l.checkClocksUntilQuorum(ctx)
		}
		if l.handleClockSkew(ctx, others) || l.transferIfDiskFull(ctx, others) {
			return
		}
		leading := l.raft.State() == raft.Leader && l.raft.CurrentTerm() == term
		switch {
		case err == nil && leading:
			now := time.Now()
			l.ledSince.Store(&now)
			l.leaderReady.set(term)
			if l.health.quarantined() != nil { // quarantined in the meantime
				l.leaderReady.set(0)
				continue
			}
			l.config.Events.leader(true, term)
			return
		case l.raft.State() != raft.Leader:
			return
		case err != nil:
			l.logger.Warn("leader takeover failed; will retry", "term", term, "error", err)
		}
		select {
		case <-time.After(takeoverPause):
		case <-ctx.Done():
			return
		}
	}
}

// startClockCheck compares clocks in the background, while the first entry of the term commits.
func (l *leadership) startClockCheck(ctx context.Context) <-chan clockCheck {
	result := make(chan clockCheck, 1)
	if l.peers == nil {
		result <- clockCheck{}
		return result
	}
	l.life.background.Go(func() { result <- l.checkClocksWithin(ctx, takeoverClockTimeout) })
	return result
}

// commitFirstEntries commits an empty entry in this term and, in a new cluster, the cluster's identity. raft.Barrier
// would not do: it does not advance the state machine's applied index, which readers wait for.
func (l *leadership) commitFirstEntries(ctx context.Context) error {
	if _, err := l.commitDirect(nil); err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	known := l.machine.Store().System().ClusterID
	if known == "" {
		if err := l.commitBootstrap(ctx); err != nil {
			return err
		}
	} else if known != l.clusterIdentity().ClusterID {
		l.fatal(fmt.Errorf("log belongs to cluster %s, but this node belongs to %s", known, l.clusterIdentity().ClusterID))
		return l.life.failed()
	}
	return l.raiseLevelOfSoleMember()
}

// raiseLevelOfSoleMember takes a cluster without other members to the level that it serves at, before it is ready. In a
// larger cluster membership.Keeper does that, once it knows what every member supports.
func (l *leadership) raiseLevelOfSoleMember() error {
	target := uint32(fsm.ServingLevel)
	if l.config.AutoFinalize && l.peers == nil {
		target = fsm.FeatureLevel
	}
	level := l.machine.Store().System().FeatureLevel
	if level >= target || !l.isSoleMember() {
		return nil
	}
	l.config.Logger.Warn("raising the feature level: releases that lack it will not open this data directory", "from", level, "to", target)
	return l.raiseFeatureLevel(target)
}

// bootstrapTime returns the first commit timestamp. The jump guard has no earlier one to compare with, so a clock that is
// ahead of the majority's is corrected here.
func (l *leadership) bootstrapTime(ctx context.Context) time.Time {
	if l.peers != nil {
		c := l.checkClocksUntilQuorum(ctx)
		if c.majority && c.quorumOffset < -maxClockSkew {
			return c.local.wall.Add(c.quorumOffset)
		}
	}
	return l.config.Clock()
}

func (l *leadership) commitBootstrap(ctx context.Context) error {
	key := make([]byte, 32)
	if _, err := io.ReadFull(l.config.Random, key); err != nil {
		return fmt.Errorf("bootstrap: generate key: %w", err)
	}
	command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: &logpb.Bootstrap{
		ClusterId: l.clusterIdentity().ClusterID, Lineage: l.clusterIdentity().Lineage, Key: key, FeatureLevel: l.config.firstLevel,
	}}})
	if err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	results, err := l.commitDirect([]*logpb.Stamped{{Stamp: l.bootstrapTime(ctx).UnixNano(), Command: command}})
	if err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	// Exists means that an earlier, indeterminate attempt succeeded.
	if err := results[0].Err; err != nil && !errors.Is(err, graph.Exists) {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return nil
}
