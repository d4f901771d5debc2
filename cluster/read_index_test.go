package cluster

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// TestReadsGoOnWhileTheLeadersDiskHangs: Raft's main goroutine then blocks and VerifyLeader blocks after 64 calls, but
// heartbeats continue.
func TestReadsGoOnWhileTheLeadersDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hold [3]atomic.Pointer[chan struct{}]
		c := newTrio(t, 3, func(i int, config *Config) {
			config.wrapLogs = func(l raft.LogStore) raft.LogStore { return slowLogs{l, &hold[i]} }
		})
		leader, at := c.leader()
		hung := make(chan struct{})
		hold[at].Store(&hung)
		written := make(chan error, 1)
		go func() {
			_, err := leader.Propose(t.Context(), repeatable(t, 0))
			written <- err
		}()
		synctest.Wait()
		for i := range 100 {
			began := time.Now()
			if err := leader.Barrier(timeout(t), 0); err != nil || time.Since(began) > LAN().Heartbeat {
				t.Fatalf("read %d: %v after %v", i, err, time.Since(began))
			}
		}
		hold[at].Store(nil)
		close(hung)
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}

func TestSlowReadIndexRequestsOverlapButAreNeverJoinedLate(t *testing.T) {
	const roundTrip = 20 * overlapAfter
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var running atomic.Int32
		b := newReadIndexBatcher(followerRequests, func(context.Context) (transport.CommitPoint, error) {
			sent := time.Since(start)
			if n := running.Add(1); n > followerRequests {
				t.Errorf("%d requests are in flight", n)
			}
			defer running.Add(-1)
			time.Sleep(roundTrip)
			return transport.CommitPoint{Index: uint64(sent)}, nil
		})
		go b.run(t.Context())
		var readers sync.WaitGroup
		for i := range 3 * followerRequests {
			readers.Go(func() {
				began := time.Since(start)
				found, err := b.join().wait(t.Context())
				if sent := time.Duration(found.Index); err != nil || sent < began {
					t.Errorf("a read that began at %v got the request of %v: %v", began, sent, err)
				}
				if took := time.Since(start) - began; i < followerRequests && took != roundTrip || took > 2*roundTrip {
					t.Errorf("read %d took %v with a round trip of %v", i, took, roundTrip)
				}
			})
			time.Sleep(2 * overlapAfter)
		}
		readers.Wait()
	})
}

// TestAReadIndexCarriesItsTerm: a follower needs the term to know whether its own entries are the committed ones.
func TestAReadIndexCarriesItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		for i := range 3 {
			leader, at := c.leader()
			follower := c.nodes[c.followers(at)[0]]
			propose(t, leader, repeatable(t, i))
			if err := follower.Barrier(timeout(t), 0); err != nil {
				t.Fatal(err)
			}
			want := transport.CommitPoint{Term: leader.raft.CurrentTerm(), Index: leader.raft.CommitIndex()}
			if got := follower.peers.transport.KnownCommit(); got != want {
				t.Errorf("the follower was told %+v, want %+v", got, want)
			}
			if err := leader.TransferLeadership(timeout(t), follower.Identity().NodeID); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestAQuestionAnswersForItsNode: for a follower's read, the leader of three nodes contacts no other node; the leader
// of five does.
func TestAQuestionAnswersForItsNode(t *testing.T) {
	for size, alone := range map[int]bool{3: true, 5: false} {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, size, nil)
			leader, at := c.leader()
			asked := leader.reads.leaderBatcher.requests.Load()
			if err := c.nodes[c.followers(at)[0]].Barrier(timeout(t), 0); err != nil {
				t.Fatal(err)
			}
			if now := leader.reads.leaderBatcher.requests.Load(); (now == asked) != alone {
				t.Errorf("of %d nodes the leader asked the others %d times for one read", size, now-asked)
			}
		})
	}
}

func TestWhoseQuestionAnswersForAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		follower := c.nodes[c.followers(at)[0]]
		term, id := leader.raft.CurrentTerm(), follower.Identity().NodeID
		for name, ask := range map[string]struct {
			of       *Node
			question *peerpb.ReadIndexRequest
			want     bool
		}{
			"a voter":                    {leader, &peerpb.ReadIndexRequest{NodeId: id, Term: term}, true},
			"one that may have voted":    {leader, &peerpb.ReadIndexRequest{NodeId: id, Term: term + 1}, false},
			"one that is behind":         {leader, &peerpb.ReadIndexRequest{NodeId: id, Term: term - 1}, false},
			"a stranger":                 {leader, &peerpb.ReadIndexRequest{NodeId: "n9", Term: term}, false},
			"the leader itself":          {leader, &peerpb.ReadIndexRequest{NodeId: leader.Identity().NodeID, Term: term}, false},
			"an older node, says no who": {leader, &peerpb.ReadIndexRequest{}, false},
			"asked of one that follows":  {follower, &peerpb.ReadIndexRequest{NodeId: id, Term: term}, false},
		} {
			if found, ok := ask.of.reads.confirmWithRequester(ask.question); ok != ask.want || ok && (found.Term != term || found.Index < leader.Machine().Applied()) {
				t.Errorf("%s: %v, %v", name, found, ok)
			}
		}
	})
}

// TestAReaderThatTimesOutLearnsWhichNodeLags: the follower gets read indexes, but cannot store the entry that they cover.
// A reader that shares the request and has more time is served later.
func TestAReaderThatTimesOutLearnsWhichNodeLags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hold [3]atomic.Pointer[chan struct{}]
		c := newTrio(t, 3, func(i int, config *Config) {
			config.wrapLogs = func(l raft.LogStore) raft.LogStore { return slowLogs{l, &hold[i]} }
		})
		leader, at := c.leader()
		i := c.followers(at)[0]
		follower := c.nodes[i]
		hung := make(chan struct{})
		hold[i].Store(&hung)
		propose(t, leader, repeatable(t, 0))
		patient := make(chan error, 1)
		go func() { patient <- follower.Barrier(timeout(t), 0) }()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		err := follower.Barrier(ctx, 0)
		wantError(t, "a read", err, Interrupted, true)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), follower.Identity().NodeID+" lags by 1 ") {
			t.Errorf("got %v, want which node lags", err)
		}
		hold[i].Store(nil)
		close(hung)
		if err := <-patient; err != nil || !has(t, follower, sessionID(0)) {
			t.Errorf("the patient reader lacks the write: %v", err)
		}
	})
}

func TestAReaderLeavesItsBatchWhenTheNodeStopsServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		c.network.cutOff(addressOf(at), true)
		read := make(chan error, 1)
		go func() { read <- leader.Barrier(timeout(t), 0) }()
		synctest.Wait()
		began := time.Now()
		leader.health.serving.setHung(definite(DiskHung, errors.New("a sync has not returned")))
		wantError(t, "a read", <-read, DiskHung, true)
		if took := time.Since(began); took > 0 {
			t.Errorf("the reader waited for %v", took)
		}
	})
}
