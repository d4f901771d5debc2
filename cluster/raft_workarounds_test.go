package cluster

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// A forger sends requests in the name of a node: ones that it could have sent if one of its goroutines had been slow.
type forger struct {
	*raft.NetworkTransport
	header raft.RPCHeader
}

func (c *trio) forge(as *Node) forger {
	c.t.Helper()
	port, err := c.network.open("forger", "10.0.0.9:50052")
	if err != nil {
		c.t.Fatal(err)
	}
	port.SetCluster(as.Identity().ClusterID)
	t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: port.Streams(), MaxPool: 1, MaxRPCsInFlight: 1, Timeout: transport.RPCTimeout})
	c.t.Cleanup(func() { t.Close(); port.Close() }) // close errors do not matter here
	id, address := peerOf(as)
	return forger{t, raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address)}}
}

func peerOf(n *Node) (raft.ServerID, raft.ServerAddress) {
	id := n.Identity().NodeID
	return raft.ServerID(id), PeerAddress(id, n.peers.port.Address())
}

// lastLog returns the last entry of a node's log.
func lastLog(t *testing.T, n *Node) (last raft.Log) {
	t.Helper()
	if err := n.logs.GetLog(n.raft.LastIndex(), &last); err != nil {
		t.Fatal(err)
	}
	return last
}

// TestAFormerLeaderDoesNotCommitWhatOnlyItHas: a partitioned leader has entries that no other node has. The next leader
// may be slow to build its first request, which then has no entries but a later commit index. Without clampCommitIndex,
// Raft would apply the former leader's entries.
func TestAFormerLeaderDoesNotCommitWhatOnlyItHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		former, at := c.leader()
		propose(t, former, repeatable(t, 0))
		c.agree()
		shared := lastLog(t, former)

		c.network.cutOff(addressOf(at), true)
		var proposed sync.WaitGroup
		proposed.Go(func() { // eventually succeeds, in another entry
			if r, err := former.Propose(timeout(t), repeatable(t, 1)); err != nil || r.Err != nil {
				t.Errorf("the write of the former leader: %v, %v", err, r.Err)
			}
		})
		c.until("an entry that only the former leader has", func() bool { return former.raft.LastIndex() > shared.Index })
		next, _ := c.leader(at)
		propose(t, next, repeatable(t, 2))

		slow := c.forge(next)
		request := &raft.AppendEntriesRequest{
			RPCHeader: slow.header, Term: next.raft.CurrentTerm(),
			PrevLogEntry: shared.Index, PrevLogTerm: shared.Term, LeaderCommitIndex: next.raft.CommitIndex(),
		}
		var answer raft.AppendEntriesResponse
		id, address := peerOf(former)
		if err := slow.AppendEntries(id, address, request, &answer); err != nil || !answer.Success {
			t.Fatalf("the former leader answers %+v, %v", answer, err)
		}
		if got := former.raft.CommitIndex(); got != shared.Index {
			t.Errorf("the former leader has committed up to %d, the request spoke of entries up to %d", got, shared.Index)
		}

		c.network.cutOff(addressOf(at), false)
		proposed.Wait()
		c.ready()
		c.agree()
		wantSessions(t, former, 3)
	})
}

// TestAHeartbeatOfTheNextLeaderGivesNoEntryItsTerm: a leader that learns of its successor from a heartbeat may be about
// to store an entry. That entry must not get the successor's term, under which it would be kept.
func TestAHeartbeatOfTheNextLeaderGivesNoEntryItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		former, at := c.leader()
		next := c.forge(c.nodes[c.followers(at)[0]])
		term := former.raft.CurrentTerm()
		var answer raft.AppendEntriesResponse
		id, address := peerOf(former)
		if err := next.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: next.header, Term: term + 1}, &answer); err != nil || !answer.Success {
			t.Fatalf("the former leader answers %+v, %v", answer, err)
		}
		empty, err := fsm.EncodeEntry(nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := former.raft.Apply(empty, 0).Error(); err == nil {
			t.Error("the former leader has committed an entry")
		}
		if last := lastLog(t, former); last.Term > term {
			t.Errorf("its log ends with an entry of term %d, it led in term %d", last.Term, term)
		}
		c.ready()
		c.agree()
	})
}

// TestWhatALeaderReadTooLateIsNotSent: once another node is the leader, the log may change while entries are read for
// sending.
func TestWhatALeaderReadTooLateIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		follower := c.nodes[c.followers(at)[0]]
		id, address := peerOf(leader)
		request := &raft.AppendEntriesRequest{Term: leader.raft.CurrentTerm(), PrevLogEntry: 1, PrevLogTerm: 1}
		if err := follower.peers.transport.AppendEntries(id, address, request, &raft.AppendEntriesResponse{}); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("got %v, want %v", err, raft.ErrNotLeader)
		}
	})
}

// TestAnHeirThatDoesNotAnswerHoldsNobodyUp: Raft accepts no commands while it waits for a transfer target.
func TestAnHeirThatDoesNotAnswerHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		heir := c.followers(at)[0]
		c.network.cutLink(addressOf(heir), addressOf(at), true)
		began := time.Now()
		id, address := peerOf(c.nodes[heir])
		err := leader.peers.transport.TimeoutNow(id, address, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{})
		if took := time.Since(began); err == nil || took > leader.config.Timing.Election {
			t.Errorf("got %v after %v", err, took)
		}
		c.network.cutLink(addressOf(heir), addressOf(at), false)
		c.ready()
	})
}

// TestALateSnapshotTakesNothingBack sends a follower a snapshot that is older than its state.
func TestALateSnapshotTakesNothingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader, at := c.leader()
		propose(t, leader, repeatable(t, 0))
		meta, from, err := leader.snapshots.Open(liveID)
		if err != nil {
			t.Fatal(err)
		}
		snapshot, err := io.ReadAll(from)
		if err := errors.Join(err, from.Close()); err != nil {
			t.Fatal(err)
		}
		propose(t, leader, repeatable(t, 1))
		c.agree()
		follower := c.nodes[c.followers(at)[0]]
		applied := follower.machine.Applied()

		late := c.forge(leader)
		id, address := peerOf(follower)
		err = late.InstallSnapshot(id, address, &raft.InstallSnapshotRequest{
			RPCHeader: late.header, SnapshotVersion: meta.Version, Term: leader.raft.CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
			Size: meta.Size, Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
		}, &raft.InstallSnapshotResponse{}, bytes.NewReader(snapshot))
		if err == nil {
			t.Error("the late snapshot was taken")
		}
		if got := follower.machine.Applied(); got < applied {
			t.Errorf("the follower went back from entry %d to %d", applied, got)
		}
		propose(t, follower, repeatable(t, 2))
		c.agree()
	})
}

// TestALogThatASnapshotOvertookIsGone: its last entries may be uncommitted, and an incremental backup would copy them.
func TestALogThatASnapshotOvertookIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, small)
		former, at := c.leader()
		shared := former.raft.LastIndex()
		c.network.cutOff(addressOf(at), true)
		var proposed sync.WaitGroup
		proposed.Go(func() {
			if _, err := former.Propose(timeout(t), repeatable(t, 0)); err != nil {
				t.Errorf("the write of the former leader: %v", err)
			}
		})
		c.until("an entry that only the former leader has", func() bool { return former.raft.LastIndex() > shared })
		c.nodes[at] = nil
		sessions := c.cutLog(1)
		c.nodes[at] = former
		c.network.cutOff(addressOf(at), false)
		c.ready()
		proposed.Wait()
		if entries, err := former.Entries(shared, former.machine.Applied(), 1); !errors.Is(err, fsm.ErrCompacted) {
			t.Errorf("entries after %d: %v, %v, want compacted", shared, entries, err)
		}
		if first, err := former.logs.FirstIndex(); err != nil || first <= shared+1 {
			t.Errorf("its log begins at %d, %v", first, err)
		}
		c.wantOnce(sessions)
	})
}

// TestAStartForgetsWhatASnapshotOvertook: the node crashed after installing a snapshot and before deleting its old log.
func TestAStartForgetsWhatASnapshotOvertook(t *testing.T) {
	c := newTrio(t, 3, func(i int, config *Config) {
		small(i, config)
		*config = inFolder(t, *config)
	})
	_, at := c.leader()
	i := c.followers(at)[0]
	c.crash(i)
	sessions := c.cutLog(0)
	c.open(i)
	c.ready()
	c.crash(i)
	const stale = 5
	c.configs[i].wrapLogs = func(l raft.LogStore) raft.LogStore {
		err := dropAll(l)
		for index := range uint64(stale) {
			err = errors.Join(err, l.StoreLog(&raft.Log{Index: index + 1, Term: 1, Type: raft.LogNoop}))
		}
		if err != nil {
			t.Error(err)
		}
		return l
	}
	n := c.open(i)
	if err := n.logs.GetLog(stale, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("an entry from before the snapshot: %v", err)
	}
	c.ready()
	c.wantOnce(sessions)
}

// TestNothingIsAppliedWhileRaftEnds: during shutdown Raft may have dropped earlier entries.
func TestNothingIsAppliedWhileRaftEnds(t *testing.T) {
	n := start(t, testConfig(t))
	ready(t, n)
	applied := n.machine.Applied()
	if err := n.beginRaftShutdown().Error(); err != nil {
		t.Fatal(err)
	}
	answers := n.raftFSM.ApplyBatch([]*raft.Log{{Index: applied + 2, Term: 1, Type: raft.LogNoop}})
	if err, _ := answers[0].(error); err == nil || n.machine.Applied() != applied {
		t.Errorf("got %v, %d entries applied, want %d", answers[0], n.machine.Applied(), applied)
	}
}

// TestEntriesThatRaftDropsAtShutdownGetAnAnswer: Raft never answers the committed entries that still wait for the state
// machine, so a loop that had proposed one would keep Close from returning.
func TestEntriesThatRaftDropsAtShutdownGetAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := testConfig(t)
		var isHeld atomic.Bool
		released := make(chan struct{})
		config.Events.Applied = func(int, int, time.Duration) {
			if isHeld.Load() {
				<-released
			}
		}
		n := start(t, config)
		ready(t, n)
		isHeld.Store(true)
		var refused atomic.Int32
		const entries = 40
		for range entries {
			n.life.background.Go(func() {
				if _, err := n.commitDirect(nil); err != nil {
					refused.Add(1)
				}
			})
			synctest.Wait()
		}
		closed := make(chan error)
		go func() { closed <- n.Close() }()
		for n.raft.State() != raft.Shutdown {
			time.Sleep(time.Millisecond)
		}
		close(released)
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
		if got := refused.Load(); got < entries-1 {
			t.Errorf("%d of %d entries got an error, want all but the first", got, entries)
		}
	})
}

// TestANodeEndsWhoseLogLacksWhatRaftTakesForWritten: after a failed append, Raft would carry on with the configuration
// change, or with a last entry that was truncated.
func TestANodeEndsWhoseLogLacksWhatRaftTakesForWritten(t *testing.T) {
	for _, c := range []struct {
		name string
		kind raft.LogType
		// cut is the index from which the log is truncated, or 0. rows is the index of the installed snapshot.
		cut, rows   uint64
		leads, ends bool
	}{
		{"a command", raft.LogCommand, 0, 0, true, false},
		{"a change of the members", raft.LogConfiguration, 0, 0, true, true},
		{"one of another leader", raft.LogConfiguration, 0, 0, false, false},
		{"what takes the place of others", raft.LogCommand, 2, 0, false, true},
		{"what takes the place of all", raft.LogCommand, 1, 0, false, true},
		{"what follows a snapshot", raft.LogCommand, 1, 3, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, _ := fullConfig(t, 200*mib)
			disk := &fakeDisk{}
			disk.free.Store(mib)
			var ended error
			logs := &diskFullLogStore{
				LogStore: disk.under(raft.NewInmemStore()), mustRetry: func(*raft.Log) bool { return false },
				isLeader: func() bool { return c.leads }, fatal: func(err error) { ended = err }, space: start(t, config).health.space,
				baseIndex: func() uint64 { return c.rows },
			}
			for i := range uint64(3) {
				if err := logs.StoreLog(&raft.Log{Index: i + 1, Term: 1}); err != nil {
					t.Fatal(err)
				}
			}
			if c.cut > 0 {
				if err := logs.DeleteRange(c.cut, 3); err != nil {
					t.Fatal(err)
				}
			}
			disk.free.Store(0)
			if err := logs.StoreLog(&raft.Log{Index: 4, Term: 2, Type: c.kind}); !errors.Is(err, raftlog.ErrFull) {
				t.Fatalf("got %v", err)
			}
			if (ended != nil) != c.ends {
				t.Errorf("ended with %v", ended)
			}
		})
	}
}

// TestNothingIsToldFromWrongRows: a quarantined node also withholds results from callers that were already waiting.
func TestNothingIsToldFromWrongRows(t *testing.T) {
	n := start(t, testConfig(t))
	ready(t, n)
	n.enterQuarantine(errors.New("for the test"))
	_, err := n.writes.resultOf(proposalResult{index: 3})
	wantError(t, "a write that was applied", err, Quarantined, false)
}
