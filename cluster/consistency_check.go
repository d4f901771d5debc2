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
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// Members compare the digests of their states at marks (DECISIONS.md D21). A leader makes a mark now and then while the state moves; at each
// mark every node asks all others, and judges itself: nobody else can put it into quarantine.
const (
	checkpointInterval = 30 * time.Second
	// comparePause lets the others get to the mark, and one comparison do for several marks that come together.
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

// MarkState makes a mark, a place in the log where every node takes the digest of its state, and returns this node's. Only the leader can: the
// error is an [*Error].
func (n *Node) MarkState(ctx context.Context) (Mark, error) {
	if err := n.health.checkRunning(); err != nil {
		return Mark{}, err
	}
	if term, _ := n.leaderReady.state(); term == 0 {
		return Mark{}, definite(NoLeader, errors.New("mark the state: this node does not lead"))
	}
	index, err := n.commitCheckpoint()
	if err != nil {
		return Mark{}, applyError(err)
	}
	return n.consistency.checkpoints.wait(ctx, index)
}

// MarkAt is the digest of this node's state at a revision where the cluster has a mark, once it has that revision. The error is that of
// ctx, or an [*ErrNoMark].
func (n *Node) MarkAt(ctx context.Context, revision uint64) (Mark, error) {
	base := n.machine.Store().System().Base
	if revision <= base {
		return Mark{}, &ErrNoMark{}
	}
	return n.consistency.checkpoints.wait(ctx, revision-base)
}

// Digest is that of this node's state after an entry.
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

// runConsistencyChecks makes marks while this node leads, and compares at each.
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

// checkpointIfChanged makes a mark when this node leads others and the state has moved since the newest.
func (c *consistencyChecker) checkpointIfChanged(newest Mark) {
	if term, _ := c.leaderReady.state(); term == 0 || c.machine.Applied() == newest.Index || len(c.members().Servers) < 2 {
		return
	}
	if _, err := c.commitCheckpoint(); err != nil {
		c.logger.Debug("mark the state", "error", err)
	}
}

// A testimony is the digest of one member.
type memberDigest struct {
	id     raft.ServerID
	voter  bool
	digest [32]byte
}

// A finding is what a comparison came to.
type comparison struct {
	// diverged are the members whose state is not that of the majority of all voters, in the order of their ids.
	diverged []raft.ServerID
	// disputed: there are several states, and none has that majority.
	disputed bool
}

// compareDigests finds who is wrong: whoever differs from what a majority of all the voters has, of which some may have said nothing.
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

// compareAt compares the digests of all members at a mark, and acts upon what it finds.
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
		cause := fmt.Errorf("its state at revision %d is not that of the majority of the voters", at.Revision)
		c.health.saveQuarantine(cause)
		c.enterQuarantine(cause)
	case len(result.diverged) > 0:
		c.logger.Error("the state of members is not that of the majority: they put themselves into quarantine", "members", idsOf(result.diverged), "revision", at.Revision)
	case result.disputed:
		c.logger.Error("members have different states, and no majority of the voters has the same: nobody can tell which is right until more of them answer",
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

// fetchDigests asks all members for their digests at a mark, and returns what they and this node say. Who has none there is not among them,
// nor is a release that makes digests in another way.
func (c *consistencyChecker) fetchDigests(ctx context.Context, members raft.Configuration, self raft.ServerID, at Mark) []memberDigest {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	var mu sync.Mutex
	var digests []memberDigest
	var wg sync.WaitGroup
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
				c.logger.Debug("digest of a member", "member", s.ID, "error", err)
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
		return digest, fmt.Errorf("digest of format %d, this release makes %d", reply.Format, store.DigestFormat)
	case len(reply.Digest) != len(digest):
		return digest, &ErrNoMark{Index: index}
	}
	copy(digest[:], reply.Digest)
	return digest, nil
}
