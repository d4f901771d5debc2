package cluster

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// roomyTrio is a trio on disks that a test can fill.
type roomyTrio struct {
	*trio
	full [3]atomic.Bool
	// slow delays a node's status responses.
	slow [3]atomic.Bool
	// led counts how often each node became a ready leader.
	led [3]atomic.Int64
}

func newRoomyTrio(t *testing.T) *roomyTrio {
	t.Helper()
	waitForSlowClocks(t, clockGrace/2)
	c := &roomyTrio{}
	c.trio = newTrio(t, len(c.full), func(i int, config *Config) {
		mostlyIdle(i, config)
		config.Folder = t.TempDir() // for the ballast
		config.DiskReserve = 1 << 20
		config.measureSpace = func(string) (reserve.Space, error) {
			if c.full[i].Load() {
				return reserve.Space{Free: 1, Total: 1 << 30}, nil
			}
			return reserve.Space{Free: 1 << 29, Total: 1 << 30}, nil
		}
		config.Clock = func() time.Time {
			if c.slow[i].Load() {
				time.Sleep(clockGrace / 2)
			}
			return time.Now()
		}
		config.Events.Leader = func(leads bool, _ uint64) {
			if leads {
				c.led[i].Add(1)
			}
		}
	})
	return c
}

// fill fills the disks of the given nodes, and waits until they and the leader have detected it.
func (c *roomyTrio) fill(all ...int) {
	c.t.Helper()
	for _, i := range all {
		c.full[i].Store(true)
	}
	for _, i := range all {
		c.until("a node to see that its disk is full", func() bool { return c.nodes[i].Limit() != nil })
	}
	time.Sleep(clockInterval + time.Second)
}

func TestALeaderWithoutRoomGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		old, at := c.leader()
		c.full[at].Store(true)
		next, _ := c.leader(at)
		propose(t, next, repeatable(t, 0))
		_, err := old.Propose(timeout(t), repeatable(t, 1))
		wantError(t, "write through a node without room", err, NoRoom, true)
		wantSessions(t, old, 1)
	})
}

// TestNobodyNoticesThatTheLeaderHasNoRoom checks that writes through a follower succeed when the leader's disk fills:
// they are retried until it has transferred leadership.
func TestNobodyNoticesThatTheLeaderHasNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		_, at := c.leader()
		follower := c.nodes[c.followers(at)[0]]
		c.full[at].Store(true)
		for i := range 2000 {
			propose(t, follower, repeatable(t, i))
			time.Sleep(time.Millisecond)
		}
		if _, now := c.leader(); now == at {
			t.Error("the leader has not given way")
		}
	})
}

// TestAVoterWithoutRoomThatIsElectedGivesWayAtOnce checks that a new leader with a full disk transfers leadership
// before it becomes ready, and that writes continue.
func TestAVoterWithoutRoomThatIsElectedGivesWayAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		old, at := c.leader()
		without, with := c.followers(at)[0], c.followers(at)[1]
		c.fill(without)
		before := c.led[without].Load()
		old.life.stopping.Store(true) // a stopping node is not chosen as a transfer target
		if err := old.leadership.transfer(timeout(t), c.nodes[without].Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		c.crash(at)
		began := time.Now()
		propose(t, c.nodes[with], repeatable(t, 0))
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write took %v", took)
		}
		if _, now := c.leader(); now != with || c.led[without].Load() != before {
			t.Errorf("node %d leads, and the one without room did %d times", now, c.led[without].Load()-before)
		}
	})
}

// TestLeadershipIsHandedToAVoterWithRoom checks that a transfer prefers a voter with free disk space. One with a full
// disk would transfer leadership again, possibly to the node that is about to stop.
func TestLeadershipIsHandedToAVoterWithRoom(t *testing.T) {
	for which := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c := newRoomyTrio(t)
			old, at := c.leader()
			without := c.followers(at)[which]
			c.fill(without)
			term := old.raft.CurrentTerm()
			err := old.TransferLeadership(timeout(t), c.nodes[without].Identity().NodeID)
			if err == nil || !strings.Contains(err.Error(), "too full") {
				t.Errorf("to a node without room: %v", err)
			}
			if err := old.HandOver(t.Context()); err != nil {
				t.Fatal(err)
			}
			next, now := c.leader(at)
			if now == without || next.raft.CurrentTerm() != term+1 {
				t.Errorf("node %d leads in term %d, after %d", now, next.raft.CurrentTerm(), term)
			}
		})
	}
}

// TestANewLeaderSoonKnowsWhoHasRoom checks that a new leader soon learns of a voter's full disk, even if the takeover
// did not wait for that voter.
func TestANewLeaderSoonKnowsWhoHasRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		old, at := c.leader()
		next, without := c.nodes[c.followers(at)[0]], c.followers(at)[1]
		c.fill(without)
		c.slow[without].Store(true)
		if err := old.TransferLeadership(timeout(t), next.Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(statusTimeout)
		if !next.peers.isFull(raft.ServerID(c.nodes[without].Identity().NodeID)) {
			t.Error("it would hand over to a voter without room")
		}
	})
}

// TestATakeoverWithoutRoomWaitsForSlowVoters checks that a node with a full disk waits for slow voters even if the
// clocks agree: one of them may be the only voter with free space.
func TestATakeoverWithoutRoomWaitsForSlowVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		_, at := c.leader()
		without, slow := c.followers(at)[0], c.followers(at)[1]
		c.fill(without)
		c.slow[slow].Store(true)
		if heard := c.nodes[without].leadership.checkClocksWithin(t.Context(), takeoverClockTimeout).voters; len(heard) != 2 {
			t.Errorf("it has heard %d voters, want 2", len(heard))
		}
		c.slow[slow].Store(false)
		time.Sleep(clockGrace) // let the outstanding status requests finish
	})
}

// TestALeaderThatStaysWithoutRoomIsBelieved checks that a follower retries disk-full refusals only for leaderFullGrace.
// After that, commands fail immediately with a short RetryAfter.
func TestALeaderThatStaysWithoutRoomIsBelieved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &forwardStream{forwarder: &forwarder{inflight: newInflightCommands()}, leader: Leader{NodeID: "n1"}}
		refusal := &peerpb.Verdict{Kind: peerpb.Verdict_NO_ROOM, Reason: "full"}
		first, second := newProposal(repeatable(t, 0)), newProposal(repeatable(t, 1))
		if !s.handleAck(first, false, refusal) {
			t.Error("the leader had no time to give way")
		}
		time.Sleep(leaderFullGrace)
		for _, p := range []*proposal{first, second} {
			if s.handleAck(p, false, refusal) {
				t.Fatal("it is tried for ever")
			}
			err := (<-p.done).err
			wantError(t, "the refusal", err, NoRoom, true)
			var told *Error
			if !errors.As(err, &told) || told.RetryAfter != leaderRefusalRetryAfter || !strings.Contains(err.Error(), "n1") {
				t.Errorf("got %+v", told)
			}
		}
	})
}

// TestWhoStopsGetsNoLeadershipBack checks that leadership does not return to a stopping node, even if no other has free
// disk space.
func TestWhoStopsGetsNoLeadershipBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRoomyTrio(t)
		old, at := c.leader()
		c.fill(c.followers(at)...)
		term := old.raft.CurrentTerm()
		if err := old.HandOver(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * spaceCheckInterval)
		next, now := c.leader(at)
		if next.raft.CurrentTerm() != term+1 {
			t.Errorf("node %d leads in term %d, after %d", now, next.raft.CurrentTerm(), term)
		}
	})
}

// TestWhoLacksMuchDoesNotLeadNext checks that a lagging voter ranks low as a transfer target: Raft would block until it
// has caught up.
func TestWhoLacksMuchDoesNotLeadNext(t *testing.T) {
	best := candidate{nodeID: "near, with room", nearlyCaughtUp: true, hasSpace: true, match: 5}
	for _, other := range []candidate{
		{nodeID: "nothing known"}, {nodeID: "far", hasSpace: true, match: 9}, {nodeID: "full", nearlyCaughtUp: true, match: 9}, {nodeID: "behind", nearlyCaughtUp: true, hasSpace: true, match: 4},
	} {
		if !best.better(other) || other.better(best) {
			t.Errorf("%s would lead", other.nodeID)
		}
	}
	if free, waited := (candidate{responsive: true}), (candidate{responsive: true, behind: true, nearlyCaughtUp: true, match: 9}); !free.better(waited) || !waited.better(best) {
		t.Error("want one that answers, and of those one that need not be waited for")
	}
	if full, far := (candidate{nearlyCaughtUp: true}), (candidate{hasSpace: true}); !full.better(far) {
		t.Error("a voter with room that lacks much would lead before one that is full")
	}
}
