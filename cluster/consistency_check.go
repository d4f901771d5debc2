package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// Members compare digests of their state at consistency checkpoints (docs/internals/decisions.md, D21). The leader appends a
// checkpoint periodically while the state changes. At each one, every node fetches the digests of all others and checks
// only itself: no node can quarantine another.
const (
	checkpointInterval = 30 * time.Second
	// comparePause lets the other members reach the checkpoint, and lets one comparison cover several close
	// checkpoints.
	comparePause   = time.Second
	compareTimeout = 10 * time.Second
)

// consistencyChecker is the part of a Node that compares its state with that of the other members.
type consistencyChecker struct {
	*raftNode
	health          *health
	leadership      *leadership
	enterQuarantine func(cause error)

	checkpoints *checkpoints
}

// MarkState appends a consistency checkpoint, at which every node records the digest of its state, and returns this
// node's digest. On a node that is not the leader it fails with an [*Error].
func (n *Node) MarkState(ctx context.Context) (Mark, error) {
	if err := n.health.checkRunning(); err != nil {
		return Mark{}, err
	}
	if term, _ := n.leaderReady.state(); term == 0 {
		return Mark{}, definite(NoLeader, errors.New("create consistency checkpoint: this node is not the leader"))
	}
	index, err := n.commitCheckpoint()
	if err != nil {
		return Mark{}, applyError(err)
	}
	return n.consistency.checkpoints.wait(ctx, index)
}

// MarkAt returns this node's consistency checkpoint at a revision, waiting until that revision is applied. The error
// wraps that of ctx, or is an [*ErrNoMark].
func (n *Node) MarkAt(ctx context.Context, revision uint64) (Mark, error) {
	base := n.machine.Store().System().Base
	if revision <= base {
		return Mark{}, &ErrNoMark{}
	}
	return n.consistency.checkpoints.wait(ctx, revision-base)
}

// Digest returns this node's digest at a checkpoint.
func (s *peerServer) Digest(ctx context.Context, request *peerpb.DigestRequest) (*peerpb.DigestReply, error) {
	reply := &peerpb.DigestReply{Format: store.DigestFormat}
	mark, err := s.node.consistency.checkpoints.wait(ctx, request.Index)
	var none *ErrNoMark
	switch {
	case errors.As(err, &none):
		return reply, nil
	case err != nil:
		return nil, err
	}
	reply.Digest = mark.Digest[:]
	return reply, nil
}

// runConsistencyChecks appends checkpoints while this node is the leader, and compares digests at each checkpoint.
func (c *consistencyChecker) runConsistencyChecks(ctx context.Context) {
	due := time.NewTicker(checkpointInterval)
	defer due.Stop()
	compared := uint64(0)
	for {
		newest, moved := c.checkpoints.newest()
		if newest.Index > compared {
			if !c.pauseBeforeComparing(ctx) {
				return
			}
			newest, _ = c.checkpoints.newest()
			c.compareAt(ctx, newest)
			compared = newest.Index
			continue
		}
		select {
		case <-moved:
		case <-due.C:
			c.checkpointIfChanged(newest)
		case <-c.health.quarantine.ctx.Done():
			c.leadership.stepDownQuarantined(ctx)
			return
		case <-ctx.Done():
			return
		}
	}
}

func (c *consistencyChecker) pauseBeforeComparing(ctx context.Context) bool {
	select {
	case <-time.After(comparePause):
		return true
	case <-ctx.Done():
		return false
	}
}

// checkpointIfChanged appends a checkpoint if this node leads other members and has applied entries since the last one.
func (c *consistencyChecker) checkpointIfChanged(newest Mark) {
	if term, _ := c.leaderReady.state(); term == 0 || c.machine.Applied() == newest.Index || len(c.members().Servers) < 2 {
		return
	}
	if _, err := c.commitCheckpoint(); err != nil {
		c.logger.Debug("consistency checkpoint failed", "error", err)
	}
}

// A memberDigest is one member's digest at a checkpoint.
type memberDigest struct {
	id     raft.ServerID
	voter  bool
	digest [32]byte
}

// A comparison is the result of comparing the members' digests.
type comparison struct {
	// diverged lists, sorted, the members whose digest differs from that of a majority of all voters.
	diverged []raft.ServerID
	// disputed is true if the digests differ and none has that majority.
	disputed bool
}

// compareDigests finds the members that differ from a majority of all voters. Some voters may not have responded.
func compareDigests(voters int, digests []memberDigest) comparison {
	votes := map[[32]byte]int{}
	for _, t := range digests {
		votes[t.digest] += 0
		if t.voter {
			votes[t.digest]++
		}
	}
	var result comparison
	for _, t := range digests {
		if votes[t.digest] > voters/2 {
			for _, other := range digests {
				if other.digest != t.digest {
					result.diverged = append(result.diverged, other.id)
				}
			}
			slices.Sort(result.diverged)
			return result
		}
	}
	result.disputed = len(votes) > 1
	return result
}

// compareAt compares the digests of all members at a checkpoint, and quarantines this node if it has diverged.
func (c *consistencyChecker) compareAt(ctx context.Context, at Mark) {
	members, self := c.members(), raft.ServerID(c.nodeID())
	voters := 0
	for _, s := range members.Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	digests := c.fetchDigests(ctx, members, self, at)
	if len(digests) < 2 || ctx.Err() != nil {
		return
	}
	result := compareDigests(voters, digests)
	c.config.Events.compared(len(result.diverged), result.disputed)
	switch {
	case slices.Contains(result.diverged, self):
		cause := fmt.Errorf("its state at revision %d differs from the majority of the voters", at.Revision)
		c.health.saveQuarantine(cause)
		c.enterQuarantine(cause)
	case len(result.diverged) > 0:
		c.logger.Error("members have diverged from the majority and will quarantine themselves", "members",
			idsOf(result.diverged), "revision", at.Revision)
	case result.disputed:
		c.logger.Error("member states differ and none has a majority: the correct one is unknown until more voters respond",
			"revision", at.Revision, "answered", len(digests), "voters", voters)
	}
}

func idsOf(ids []raft.ServerID) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = string(id)
	}
	return strings.Join(texts, ", ")
}

// fetchDigests returns the digests of the members at a checkpoint, including this node's. It omits members that have no
// digest there, and releases that use another digest format.
func (c *consistencyChecker) fetchDigests(ctx context.Context, members raft.Configuration, self raft.ServerID, at Mark) []memberDigest {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	var mu sync.Mutex
	var digests []memberDigest
	var wg panics.Group
	for _, s := range members.Servers {
		voter := s.Suffrage == raft.Voter
		if s.ID == self {
			mu.Lock()
			digests = append(digests, memberDigest{id: self, voter: voter, digest: at.Digest})
			mu.Unlock()
			continue
		}
		wg.Go(func() {
			digest, err := c.fetchDigest(ctx, s, at.Index)
			if err != nil {
				c.logger.Debug("member digest request failed", "member", s.ID, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			digests = append(digests, memberDigest{id: s.ID, voter: voter, digest: digest})
		})
	}
	wg.Wait()
	return digests
}

func (c *consistencyChecker) fetchDigest(ctx context.Context, s raft.Server, index uint64) (digest [32]byte, err error) {
	conn, err := c.connect(string(s.ID), string(s.Address))
	if err != nil {
		return digest, err
	}
	reply, err := graphgrpc.NewPeerServiceClient(conn).Digest(ctx, &peerpb.DigestRequest{Index: index})
	switch {
	case err != nil:
		return digest, err
	case reply.Format != store.DigestFormat:
		return digest, fmt.Errorf("digest has format %d, this release uses %d", reply.Format, store.DigestFormat)
	case len(reply.Digest) != len(digest):
		return digest, &ErrNoMark{Index: index}
	}
	copy(digest[:], reply.Digest)
	return digest, nil
}
