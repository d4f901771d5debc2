package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// TestALeaderThatIsClosedHandsOver checks that closing the leader delays a concurrent write by only milliseconds.
func TestALeaderThatIsClosedHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		gone := make(chan error, 1)
		began := time.Now()
		go func() { gone <- leader.Close() }()
		propose(t, c.nodes[c.followers(at)[0]], repeatable(t, 0))
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("a write took %v during the hand-over", took)
		}
		if err := <-gone; err != nil {
			t.Error(err)
		}
		c.nodes[at] = nil
		c.wantOnce(1)
	})
}

// TestLeadershipGoesToSomebodyWhoIsThere checks that a transfer picks the live one of two equally up-to-date followers,
// whether the other has crashed or become unreachable.
func TestLeadershipGoesToSomebodyWhoIsThere(t *testing.T) {
	for _, vanishes := range []bool{false, true} {
		for which := range 2 {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, 3, nil)
				propose(t, c.nodes[0], repeatable(t, 0))
				c.agree()
				leader, at := c.leader()
				gone := c.followers(at)[which]
				if vanishes {
					c.network.cutOff(addressOf(gone), true)
					defer c.network.cutOff(addressOf(gone), false)
				} else {
					c.crash(gone)
				}
				time.Sleep(time.Second)
				began := time.Now()
				if err := leader.HandOver(t.Context()); err != nil {
					t.Error(err)
				}
				c.leader(at, gone)
				if took := time.Since(began); took > 200*time.Millisecond {
					t.Errorf("it took %v", took)
				}
			})
		}
	}
}

// TestACommandThatWaitsAtTheLeaderGoesOn checks that a leader retries its own in-flight commands after it loses
// leadership.
func TestACommandThatWaitsAtTheLeaderGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		old, at := c.leader()
		c.network.cutOff(addressOf(at), true)
		done := make(chan error, 2)
		for i := range 2 {
			go func() {
				r, err := old.Propose(context.Background(), repeatable(t, i))
				done <- errors.Join(err, r.Err)
			}()
		}
		alone := make(chan error, 1)
		go func() { // without a request id it must not be retried
			_, err := old.Propose(context.Background(), createSession(t, sessionID(99)))
			alone <- err
		}()
		c.leader(at)
		c.network.cutOff(addressOf(at), false)
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		// The command either reached the old leader's log (indeterminate) or was still queued (definite).
		var why *Error
		if err := <-alone; !errors.As(err, &why) || why.Kind != Interrupted && (why.Kind != NoLeader || !why.NotProposed) {
			t.Errorf("command without a request id: got %v", err)
		}
		c.wantOnce(2)
	})
}

func TestTransferToSomebodyWhoCannot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		if err := leader.TransferLeadership(timeout(t), "nobody"); err == nil || !strings.Contains(err.Error(), "not a voter") {
			t.Errorf("to a stranger: %v", err)
		}
		follower := c.nodes[c.followers(at)[0]]
		wantError(t, "from a follower", follower.TransferLeadership(timeout(t), ""), NoLeader, true)
		if err := follower.HandOver(timeout(t)); err != nil {
			t.Errorf("a follower has nothing to hand over: %v", err)
		}
		if err := leader.TransferLeadership(timeout(t), follower.Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		c.until("the follower to lead", func() bool { term, _ := follower.LeadingTerm(); return term != 0 })
	})
}

// TestALeaderWhoseClockIsOffGivesWay checks that a node whose clock is an hour ahead never stamps a command.
func TestALeaderWhoseClockIsOffGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		var wrong atomic.Int64
		wrong.Store(-1)
		alarms := make(chan bool, 64)
		c := newTrio(t, 3, func(i int, config *Config) {
			config.Clock = func() time.Time {
				if int(wrong.Load()) == i {
					return time.Now().Add(time.Duration(ahead.Load()))
				}
				return time.Now()
			}
			config.Events.Clock = func(_ time.Duration, handed bool) { alarms <- handed }
		})
		old, at := c.leader()
		ahead.Store(int64(10 * time.Second))
		wrong.Store(int64(at))
		if handed := <-alarms; !handed {
			t.Error("leadership was not handed over")
		}
		next, _ := c.leader(at)
		ahead.Store(int64(time.Hour))
		if err := next.TransferLeadership(timeout(t), old.Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		if handed := <-alarms; !handed {
			t.Error("leadership was not handed over at the takeover")
		}
		propose(t, old, repeatable(t, 0))
		c.agree()
		if instant := time.Unix(0, old.Machine().Store().System().Instant); instant.After(time.Now().Add(time.Minute)) {
			t.Errorf("instant is %v, now is %v", instant, time.Now())
		}
	})
}

func TestAFirstLeaderWithAFastClockUsesTheMajoritysTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(i int, config *Config) {
			if i == 0 { // only this node knows the members, so it is elected
				config.Clock = func() time.Time { return time.Now().Add(time.Hour) }
			}
		})
		propose(t, c.nodes[1], repeatable(t, 0))
		committed := time.Unix(0, c.nodes[1].Machine().Store().System().Instant)
		if ahead := time.Until(committed); ahead.Abs() > maxClockSkew {
			t.Errorf("the commit timestamp is %v ahead", ahead)
		}
	})
}

// TestALeaderAheadOfTheOneOtherStampsByTheRows runs three nodes, of which one is down and one has been an hour ahead
// from the start. Two clocks cannot show which is wrong, but commit timestamps must not jump, or request ids would
// expire while their calls are still being retried.
func TestALeaderAheadOfTheOneOtherStampsByTheRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wrong = 2
		c := newTrio(t, 3, func(i int, config *Config) {
			if i == wrong {
				config.Clock = func() time.Time { return time.Now().Add(time.Hour) }
			}
		})
		old, at := c.leader(wrong)
		propose(t, old, repeatable(t, 0))
		c.agree()
		c.crash(1 - at)
		ahead := c.nodes[wrong]
		if err := old.TransferLeadership(timeout(t), ahead.Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		c.leader(at)
		if r := propose(t, ahead, repeatable(t, 0)); !r.Replayed {
			t.Errorf("the command took effect again: %v", r.Err)
		}
		if instant := time.Unix(0, ahead.Machine().Store().System().Instant); time.Until(instant).Abs() > time.Minute {
			t.Errorf("instant is %v, now is %v", instant, time.Now())
		}
		c.agree()
	})
}

// TestAfterANightInstantsAreOfToday checks that commit timestamps are current after all nodes were down or idle for an
// hour, even if the voters respond too slowly for takeoverClockTimeout.
func TestAfterANightInstantsAreOfToday(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const faraway = 2 * takeoverClockTimeout
		var later atomic.Int64
		var near atomic.Int32
		near.Store(-1)
		c := newTrio(t, 3, func(i int, config *Config) {
			config.Clock = func() time.Time {
				if next := near.Load(); next >= 0 && int(next) != i {
					time.Sleep(faraway)
				}
				return time.Now().Add(time.Duration(later.Load()))
			}
		})
		old, at := c.leader()
		propose(t, old, repeatable(t, 0))
		c.agree()
		next := c.followers(at)[0]
		near.Store(int32(next))
		later.Store(int64(time.Hour))
		if err := old.TransferLeadership(timeout(t), c.nodes[next].Identity().NodeID); err != nil {
			t.Fatal(err)
		}
		c.leader(at)
		propose(t, c.nodes[next], repeatable(t, 1))
		if instant := time.Unix(0, c.nodes[next].Machine().Store().System().Instant); time.Until(instant) < time.Hour-time.Minute {
			t.Errorf("the first write is stamped %v before now", time.Hour-time.Until(instant))
		}
		near.Store(-1)
		time.Sleep(faraway) // let the outstanding status requests finish
	})
}

// waitForSlowClocks advances virtual time past delay after the nodes have closed, so call it before they start. Close
// does not wait for a status request that is still in a slow clock, and synctest panics if that outlives the test.
func waitForSlowClocks(t *testing.T, delay time.Duration) {
	t.Cleanup(func() { time.Sleep(2 * delay) })
}

// TestATakeoverDoesNotWaitForASlowVoter checks that a takeover waits for a slow voter only if it needs a third clock to
// identify the skewed one.
func TestATakeoverDoesNotWaitForASlowVoter(t *testing.T) {
	for name, ahead := range map[string]time.Duration{"two agree": 0, "two differ": 6 * maxClockSkew} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const slowness = clockGrace / 2
				waitForSlowClocks(t, slowness)
				var heir, slow atomic.Int32 // 1-based node indexes
				alarms := make(chan bool, 64)
				c := newTrio(t, 3, func(i int, config *Config) {
					config.Clock = func() time.Time {
						switch int32(i + 1) {
						case slow.Load():
							time.Sleep(slowness)
						case heir.Load():
							return time.Now().Add(ahead)
						}
						return time.Now()
					}
					config.Events.Clock = func(_ time.Duration, handed bool) { alarms <- handed }
				})
				old, at := c.leader()
				c.agree()
				others := c.followers(at)
				heir.Store(int32(others[0] + 1))
				slow.Store(int32(others[1] + 1))
				defer slow.Store(0)
				began, next := time.Now(), c.nodes[others[0]]
				if err := old.TransferLeadership(timeout(t), next.Identity().NodeID); err != nil {
					t.Fatal(err)
				}
				if ahead != 0 {
					if handed := <-alarms; !handed {
						t.Error("a leader whose clock is off did not give way")
					}
					return
				}
				propose(t, next, repeatable(t, 0))
				if took := time.Since(began); took >= slowness {
					t.Errorf("the first write came after %v", took)
				}
			})
		})
	}
}

func TestAJumpIsNotStampedUntilItIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead time.Duration
		g := newJumpGuard(func() time.Time { return time.Now().Add(ahead) }, func() *clockReading { return nil })
		time.Sleep(time.Hour)
		want := func(what string, at time.Time) {
			t.Helper()
			if got := g.now(); !got.Equal(at.Round(0)) {
				t.Errorf("%s: got %v, want %v", what, got, at)
			}
		}
		want("steady", time.Now())
		// A routine clock check does not confirm a later jump.
		agree := func() { g.confirm(clockReading{wall: time.Now().Add(ahead).Round(0), at: time.Now()}) }
		agree()
		ahead = 50 * time.Second
		want("a small step", time.Now().Add(ahead))
		ahead += 2 * time.Minute
		want("a jump", time.Now().Add(50*time.Second))
		time.Sleep(time.Second)
		want("a second later", time.Now().Add(50*time.Second))
		<-g.jumped
		agree()
		want("confirmed", time.Now().Add(ahead))
		ahead -= time.Hour
		want("back", time.Now().Add(ahead))
	})
}

func TestCompareClocks(t *testing.T) {
	at := func(all ...time.Duration) (v []voterStatus) {
		for _, ahead := range all {
			v = append(v, voterStatus{ahead: ahead})
		}
		return v
	}
	for _, c := range []struct {
		name               string
		others             []voterStatus
		asked              int
		off, vouched       time.Duration
		majority, wantsOff bool
	}{
		{"all the same", at(0, 0), 2, 0, 0, true, false},
		{"another is off", at(0, time.Hour), 2, 0, 0, true, false},
		{"this one is ahead", at(-time.Hour, -time.Hour), 2, time.Hour, -time.Hour, true, true},
		{"this one is behind", at(time.Hour, 2*time.Hour), 2, -time.Hour, time.Hour, true, true},
		{"two differ", at(time.Hour), 2, -30 * time.Minute, 0, true, false},
		{"two differ, this one is ahead", at(-time.Hour), 2, 30 * time.Minute, -time.Hour, true, false},
		{"three of five", at(-time.Hour, time.Minute), 4, 0, -time.Hour, true, false},
		{"no majority", at(), 2, 0, 0, false, false},
		{"alone", at(), 0, 0, 0, true, false},
	} {
		got := compareClocks(c.others, c.asked)
		if got.skew != c.off || got.quorumOffset != c.vouched || got.majority != c.majority || got.isSkewed() != c.wantsOff {
			t.Errorf("%s: off %v, vouched %v, majority %v, is off %v", c.name, got.skew, got.quorumOffset, got.majority, got.isSkewed())
		}
	}
}

// TestATransferThatNeverEndsEndsTheNode checks that a stuck leadership transfer fails the node (hashicorp/raft#696).
func TestATransferThatNeverEndsEndsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed := make(chan error, 1)
		n := newNode(testConfig(t).withDefaults())
		n.life.startedAt, n.writes.stopProposing = time.Now().Add(-time.Hour), func() {}
		n.config.InMemory, n.config.Fatal = true, func(err error) { failed <- err }
		n.life.running.Store(true)
		stuck := definite(NoLeader, raft.ErrLeadershipTransferInProgress)
		refuse := func(seconds int) {
			for range seconds {
				n.writes.detectStuckTransfer(stuck)
				time.Sleep(time.Second)
			}
		}
		for range 3 {
			refuse(9)
			n.writes.detectStuckTransfer(nil)
		}
		refuse(5)
		time.Sleep(20 * time.Second) // the process was suspended
		refuse(3)
		select {
		case err := <-failed:
			t.Fatalf("too soon: %v", err)
		default:
		}
		refuse(3)
		if err := <-failed; !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			t.Errorf("fatal: got %v", err)
		}
	})
}

// TestAPeerCannotPutRubbishIntoTheLog checks that the leader rejects forwarded commands that would stop every node, or
// that only the leader may propose.
func TestAPeerCannotPutRubbishIntoTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		follower := c.nodes[c.followers(at)[0]]
		system, err := fsm.EncodeCommand(&logpb.Command{RequestId: make([]byte, 16), Operation: &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: 1}}})
		if err != nil {
			t.Fatal(err)
		}
		send := func(to *Node, request *peerpb.ProposeRequest) (*peerpb.ProposeReply, error) {
			conn, err := follower.Connect(to.Identity().NodeID, to.peers.port.Address())
			if err != nil {
				t.Fatal(err)
			}
			stream, err := graphgrpc.NewPeerServiceClient(conn).Propose(timeout(t))
			if err != nil {
				t.Fatal(err)
			}
			if err := stream.Send(request); err != nil {
				t.Fatal(err)
			}
			return stream.Recv()
		}
		commands := [][]byte{{0xff, 0xff}, {}, createSession(t, sessionID(0)), system, repeatable(t, 0)}
		request := &peerpb.ProposeRequest{Batch: 7, Commands: commands, Patience: make([]int64, len(commands))}
		reply, err := send(leader, request)
		if err != nil || reply.Batch != 7 {
			t.Fatalf("reply: %v, %v", reply, err)
		}
		for i, v := range reply.Verdicts {
			want := peerpb.Verdict_INVALID
			if i == len(commands)-1 {
				want = peerpb.Verdict_ACCEPTED
			}
			if v.Kind != want {
				t.Errorf("command %d: got %v, want %v", i, v, want)
			}
		}
		other := c.nodes[c.followers(at)[1]]
		if reply, err := send(other, request); err != nil || reply.Verdicts[4].Kind != peerpb.Verdict_NOT_LEADER {
			t.Errorf("at a follower: %v, %v", reply, err)
		}
		if _, err := send(leader, &peerpb.ProposeRequest{Commands: commands}); err == nil {
			t.Error("a batch without patiences was taken")
		}
		c.wantOnce(1)
	})
}

// TestAFollowerStaysReady checks that a follower refreshes its read index even if no client reads.
func TestAFollowerStaysReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		time.Sleep(time.Minute)
		for _, n := range c.nodes {
			if err := n.Ready(); err != nil {
				t.Errorf("%s: %v", n.Identity().NodeID, err)
			}
			s, err := n.Status()
			if err != nil || s.Leader == (Leader{}) || s.Members.Voters() != 3 || s.LastContact < 0 {
				t.Errorf("status: %+v, %v", s, err)
			}
		}
	})
}

// TestTheLargestCommandIsForwarded forwards a command that exceeds gRPC's default message size limit.
//
//test:norace
func TestTheLargestCommandIsForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		_, at := c.leader()
		var large logpb.Command
		if err := proto.Unmarshal(repeatable(t, 0), &large); err != nil {
			t.Fatal(err)
		}
		large.GetCreateSession().Session.Metadata = map[string]string{"k": strings.Repeat("v", MaxCommandBytes-200)}
		propose(t, c.nodes[c.followers(at)[0]], encode(t, &large))
		c.wantOnce(1)
	})
}

// TestGCIsTheLeaders checks that only the leader proposes garbage collection, although followers are ready too.
func TestGCIsTheLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var chores [3]atomic.Int64
		c := newTrio(t, 3, func(i int, config *Config) {
			config.Retention = fsm.Retention{Count: 5}
			config.Events.GC = func(err error) {
				if err != nil {
					t.Errorf("chore: %v", err)
				}
				chores[i].Add(1)
			}
		})
		_, at := c.leader()
		for i := range 20 {
			propose(t, c.nodes[i%3], repeatable(t, i))
		}
		time.Sleep(time.Second)
		for i := range chores {
			if done := chores[i].Load(); (done > 0) != (i == at) {
				t.Errorf("node %d of leader %d did %d chores", i, at, done)
			}
		}
		c.agree()
	})
}

// TestACommandWhoseEntryWasSkippedIsTriedAgain checks that a command is retried if its entry arrived in a snapshot,
// which carries no results.
func TestACommandWhoseEntryWasSkippedIsTriedAgain(t *testing.T) {
	s := newInflightCommands()
	one, two, three := newProposal([]byte("one")), newProposal([]byte("two")), newProposal([]byte("three"))
	for _, p := range []*proposal{one, two, three} {
		s.add(p)
		s.add(p) // a second attempt
	}
	if s.accept(one, 5) || s.accept(two, 9) {
		t.Error("missed before anything was applied")
	}
	if missed := s.skipTo(7); len(missed) != 1 || missed[0] != one {
		t.Errorf("skipped up to 7: got %d, want the command at 5", len(missed))
	}
	if !s.accept(three, 6) {
		t.Error("accepted at 6 after a snapshot up to 7: want missed")
	}
	s.add(one) // retried
	if s.accept(one, 8) {
		t.Error("missed what is not applied yet")
	}
	entry, err := fsm.EncodeEntry([]*logpb.Stamped{{Command: []byte("two")}, {Command: []byte("one")}, {Command: []byte("one")}})
	if err != nil {
		t.Fatal(err)
	}
	results := []fsm.Result{{Revision: 1}, {Revision: 2}, {Revision: 3}}
	if err := s.completeApplied([]fsm.LogEntry{{Index: 8, Data: entry}}, [][]fsm.Result{results}); err != nil {
		t.Fatal(err)
	}
	if got := (<-one.done).result.Revision; got != 2 {
		t.Errorf("result of the first of two: got revision %d", got)
	}
	if got := <-two.done; got.result.Revision != 1 || got.index != 8 {
		t.Errorf("result of two: got %+v", got)
	}
	if s.count.Load() != 1 || len(s.all()) != 1 {
		t.Errorf("%d wait, want one", s.count.Load())
	}
	s.remove(three)
	s.remove(three)
	if s.count.Load() != 0 || len(s.waiting) != 0 {
		t.Error("something waits still")
	}
}

// TestANodeIsOfOneCluster checks that a member can neither join nor bootstrap another cluster.
func TestANodeIsOfOneCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &trio{t: t, network: newNetwork(), nodes: make([]*Node, 2), configs: make([]Config, 2)}
		t.Cleanup(c.stop)
		for i := range c.nodes {
			c.configs[i] = c.peerConfig(i)
			c.open(i)
		}
		one, two := c.nodes[0], c.nodes[1]
		if err := one.Found([]Server{{NodeID: two.Identity().NodeID, Address: addressOf(1), Voter: true}}); err == nil || !one.Identity().Waits() {
			t.Errorf("a cluster without the node itself: %v", err)
		}
		if err := one.Adopt("", 7); err == nil {
			t.Error("adopted by nobody")
		}
		c.found(one)
		c.found(two)
		for _, n := range c.nodes {
			ready(t, n)
		}
		if one.Identity().ClusterID == two.Identity().ClusterID {
			t.Fatal("two clusters have one id")
		}
		if err := one.Adopt(two.Identity().ClusterID, 7); !errors.Is(err, ErrOtherCluster) {
			t.Errorf("adopted by another cluster: %v", err)
		}
		if err := one.Adopt(one.Identity().ClusterID, one.Identity().Lineage); err != nil {
			t.Errorf("adopted again: %v", err)
		}
		if err := one.Found(nil); !errors.Is(err, ErrOtherCluster) {
			t.Errorf("founded again: %v", err)
		}
		propose(t, one, repeatable(t, 0))
		wantSessions(t, two, 0)
	})
}
