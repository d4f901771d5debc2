package cluster

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestALeaderWhoseProcessHasEndedIsSucceededAtOnce checks that failover after a crash does not wait for Raft's
// timeouts. Under synctest, time advances only while all goroutines are blocked.
func TestALeaderWhoseProcessHasEndedIsSucceededAtOnce(t *testing.T) {
	for range 5 {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 5, nil)
			propose(t, c.nodes[0], repeatable(t, 0))
			for i := range 2 {
				_, old := c.leader()
				// Voters whose logs still grow while they compare them can split the vote, which only a timeout resolves.
				synctest.Wait()
				killed := time.Now()
				c.crash(old)
				c.leader(old)
				if took := time.Since(killed); took >= LAN().Heartbeat {
					t.Errorf("another leads after %v", took)
				}
				for _, n := range c.nodes {
					if n != nil {
						propose(t, n, repeatable(t, 1+i))
					}
				}
			}
		})
	}
}

// TestAVoterDoesNotCampaignAfterTheTermHasEnded: two voters can each find that they are the best candidate. The slower
// one has voted for the other by then, but may not know yet that it has won.
func TestAVoterDoesNotCampaignAfterTheTermHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		term := leader.raft.CurrentTerm()
		follower := c.nodes[(at+1)%3]
		known, _ := follower.Leader()
		for _, step := range []struct{ checked, want uint64 }{{term - 1, term}, {term, term + 1}} {
			synctest.Wait()
			follower.failover.campaign(t.Context(), known, step.checked, 0)
			synctest.Wait()
			if got := follower.raft.CurrentTerm(); got != step.want {
				t.Errorf("after a check in term %d: got term %d, want %d", step.checked, got, step.want)
			}
		}
	})
}

// TestALeaderThatOthersReachIsNotDeposed checks that one follower cannot depose the leader when only its own
// connections are closed and refused.
func TestALeaderThatOthersReachIsNotDeposed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		before := leader.raft.CurrentTerm()
		follower := c.nodes[(at+1)%3]
		known, _ := follower.Leader()
		follower.NoteAddress(known.NodeID, addressOf(8))
		for range 20 {
			c.network.crashLinks(addressOf(at))
			time.Sleep(100 * time.Millisecond)
			if _, lost := follower.failover.confirmLeaderDead(t.Context(), known); lost {
				t.Error("the leader is taken for lost")
			}
		}
		if now := leader.raft.CurrentTerm(); now != before {
			t.Errorf("term %d became %d", before, now)
		}
	})
}

// TestALeaderThatAnswersIsDialledOnce checks that an unrelated stream closing causes only one probe of a live leader.
func TestALeaderThatAnswersIsDialledOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		_, at := c.leader()
		c.ready()
		time.Sleep(time.Second)
		before := c.network.streamsTo(addressOf(at))
		_, follower := peerOf(c.nodes[(at+1)%3])
		stream, err := c.nodes[(at+2)%3].peers.port.Streams().Dial(follower, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		stream.Close()
		time.Sleep(time.Second)
		if dialled := c.network.streamsTo(addressOf(at)) - before; dialled != 1 {
			t.Errorf("dialled %d times", dialled)
		}
	})
}

// TestALeaderThatWasSucceededFindsOut checks that a leader steps down promptly after a fast failover replaced it. Its
// address briefly refuses connections, but it can reach the other nodes throughout.
func TestALeaderThatWasSucceededFindsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		propose(t, c.nodes[0], repeatable(t, 0))
		old, at := c.leader()
		putBack := c.network.refuse(addressOf(at))
		c.leader(at)
		elected := time.Now()
		c.until("the old leader to follow", func() bool { return old.raft.State() != raft.Leader })
		if took := time.Since(elected); took > LAN().Heartbeat {
			t.Errorf("it led for %v more", took)
		}
		putBack()
		c.ready()
	})
}

// TestAnOrderToStandExpires checks that a campaign request expires while Raft is blocked on the disk, so that it cannot
// depose a later leader.
func TestAnOrderToStandExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hold [3]atomic.Pointer[chan struct{}]
		c := newTrio(t, 3, func(i int, config *Config) {
			config.wrapLogs = func(l raft.LogStore) raft.LogStore { return slowLogs{l, &hold[i]} }
		})
		leader, at := c.leader()
		busy := c.followers(at)[0]
		hung := make(chan struct{})
		hold[busy].Store(&hung)
		propose(t, leader, repeatable(t, 0))
		synctest.Wait()
		before := leader.raft.CurrentTerm()
		ctx, cancel := context.WithTimeout(t.Context(), LAN().Heartbeat)
		defer cancel()
		c.nodes[busy].peers.transport.Campaign(ctx)
		hold[busy].Store(nil)
		close(hung)
		c.ready()
		time.Sleep(time.Second)
		if now := leader.raft.CurrentTerm(); now != before || leader.raft.State() != raft.Leader {
			t.Errorf("term %d became %d, the leader is a %s", before, now, leader.raft.State())
		}

		// A request that Raft accepts in time starts an election.
		c.nodes[busy].peers.transport.Campaign(t.Context())
		c.until("the other to lead", func() bool { term, _ := c.nodes[busy].LeadingTerm(); return term > before })
	})
}

// A probe closes a stream, which makes its target probe too. Without a pause, virtual time would never advance here.
func TestNodesThatFollowEachOtherPauseBetweenProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		former, at := c.leader()
		c.agree()
		next := c.forge(c.nodes[c.followers(at)[0]])
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: next.header, Term: former.raft.CurrentTerm() + 1}
		id, address := peerOf(former)
		if err := next.AppendEntries(id, address, heartbeat, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := c.network.streamsTo(addressOf(at))
		next.CloseStreams()
		const pauses = 5
		<-time.After(pauses * probePause)
		if probes := c.network.streamsTo(addressOf(at)) - before; probes == 0 || probes > 2*pauses {
			t.Errorf("the former leader got %d probes in %d pauses", probes, pauses)
		}
		c.ready()
		c.agree()
	})
}
