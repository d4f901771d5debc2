package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
)

// latePort simulates a bad link. late returns the delay of each write, which also blocks later writes on the same
// stream.
type latePort struct {
	Port
	late func(bytes int) time.Duration
}

func (p latePort) Streams() raft.StreamLayer { return lateStreams{p.Port.Streams(), p.late} }

type lateStreams struct {
	raft.StreamLayer
	late func(bytes int) time.Duration
}

func (s lateStreams) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	return &lateConn{Conn: c, late: s.late, closed: make(chan struct{})}, err
}

func (s lateStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.StreamLayer.Dial(address, timeout)
	return &lateConn{Conn: c, late: s.late, closed: make(chan struct{})}, err
}

type lateConn struct {
	net.Conn
	late   func(bytes int) time.Duration
	closed chan struct{}
	once   sync.Once
}

func (c *lateConn) Write(p []byte) (int, error) {
	select {
	case <-time.After(c.late(len(p))):
	case <-c.closed:
	}
	return c.Conn.Write(p)
}

func (c *lateConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// lostPackets returns the delay of a write at 10% packet loss, with TCP's exponential retransmission backoff.
func lostPackets(int) (late time.Duration) {
	for wait := 200 * time.Millisecond; rand.IntN(10) == 0; wait *= 2 {
		late += wait
	}
	return late
}

// newLateTrio returns a three-node cluster on bad links, with one node down.
func newLateTrio(t *testing.T, late func(bytes int) time.Duration, changes ...func(int, *Config)) *trio {
	c := newTrio(t, 3, func(i int, config *Config) {
		for _, change := range changes {
			change(i, config)
		}
		open := config.Peers.Open
		config.Peers.Open = func(nodeID string) (Port, error) {
			p, err := open(nodeID)
			return latePort{p, late}, err
		}
	})
	_, at := c.leader()
	c.crash(c.followers(at)[0])
	return c
}

// TestALeaderOutlivesASlowLink checks that a 200 ms round trip causes no election. A leader lease much shorter than the
// followers' heartbeat timeout would expire.
func TestALeaderOutlivesASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateTrio(t, func(int) time.Duration { return 100 * time.Millisecond })
		leader, _ := c.leader()
		before := leader.raft.CurrentTerm()
		time.Sleep(5 * time.Minute)
		leader, _ = c.leader()
		if elections := leader.raft.CurrentTerm() - before; elections > 0 {
			t.Errorf("%d elections in five minutes", elections)
		}
	})
}

// slowRate is in bytes per second.
const slowRate = 100 << 10

// TestALargeEntryCrossesASlowLink checks that an entry is replicated even if sending it exceeds Raft's RPC timeout.
// Otherwise all writes would stall until the link improves.
func TestALargeEntryCrossesASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateTrio(t, func(bytes int) time.Duration { return time.Duration(bytes) * time.Second / slowRate })
		leader, _ := c.leader()
		began := time.Now()
		propose(t, leader, largeSession(t, 1))
		if took := time.Since(began); took < transport.RPCTimeout || took > 3*transport.RPCTimeout {
			t.Errorf("it took %v, which shows nothing when it is short, and when it is long was sent more than once", took)
		}
	})
}

// TestALeaderThatNobodySucceedsGoesOn checks that a leader keeps accepting commands after repeated transfers fail
// because the target is receiving a large entry. Raft alone would hang in the second transfer.
func TestALeaderThatNobodySucceedsGoesOn(t *testing.T) {
	rounds := 4 // the replication goroutine selects at random among ready channels
	if testing.Short() {
		rounds = 1
	}
	for name, latency := range map[string]time.Duration{"near": 0, "so far that answers are often old": 110 * time.Millisecond} {
		for round := range rounds {
			t.Run(fmt.Sprint(name, "/", round), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var slow atomic.Bool
					c := newLateTrio(t, func(bytes int) time.Duration {
						if slow.Load() && bytes < transport.MaxHedgedBytes {
							return latency
						}
						return time.Duration(bytes) * time.Second / slowRate
					})
					leader, _ := c.leader()
					slow.Store(true)
					transferInVain(t, leader)
					slow.Store(false)
					propose(t, leader, repeatable(t, 3))
					if err := leader.TransferLeadership(timeout(t), ""); err != nil {
						t.Errorf("when all have all: %v", err)
					}
				})
			})
		}
	}
}

// transferInVain attempts leadership transfers, which must fail, while two large entries are being replicated. The
// second entry is proposed after the first attempt.
func transferInVain(t *testing.T, leader *Node) {
	t.Helper()
	try := func() {
		ctx, cancel := context.WithTimeout(t.Context(), transferTimeout)
		defer cancel()
		if err := leader.TransferLeadership(ctx, ""); err == nil {
			t.Error("somebody leads who lacks an entry")
		}
	}
	first := sendLarge(t, leader, 1)
	try()
	second := sendLarge(t, leader, 2)
	for began := time.Now(); time.Since(began) < 5*transport.RPCTimeout/2; {
		try()
		time.Sleep(transferRetryPause)                                                                                                 // Raft responds before it clears its transfer-in-progress flag
		if err := leader.raft.DemoteVoter("nobody", math.MaxUint64, 0).Error(); errors.Is(err, raft.ErrLeadershipTransferInProgress) { // otherwise the bad index fails it at once
			t.Fatalf("%v after the first transfer the leader takes no command", time.Since(began))
		}
	}
	if err := errors.Join(<-first, <-second); err != nil {
		t.Error(err)
	}
}

// TestAMissedTransferIsForgotten checks that a failed transfer does not exclude a voter for the whole term. A term may
// last for weeks, and during an import a voter always lags by a large entry.
func TestAMissedTransferIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateTrio(t, func(bytes int) time.Duration { return time.Duration(bytes) * time.Second / slowRate }, mostlyIdle)
		leader, _ := c.leader()
		transferInVain(t, leader)
		time.Sleep(staleTransferWindow)
		sent := sendLarge(t, leader, 3)
		if heir := leader.leadership.bestTransferTarget(); leader.leadership.isBehind(heir) {
			t.Errorf("%s is still waited for", heir)
		}
		if err := <-sent; err != nil {
			t.Error(err)
		}
	})
}

// sendLarge proposes a large entry and returns while it is being replicated. The channel receives the result.
func sendLarge(t *testing.T, leader *Node, i int) <-chan error {
	t.Helper()
	large, ctx, sent := largeSession(t, i), timeout(t), make(chan error, 1)
	go func() {
		_, err := leader.Propose(ctx, large)
		sent <- err
	}()
	time.Sleep(time.Second)
	return sent
}

// TestLostPacketsHoldUpNobodyForLong writes with one of three nodes down and packet loss between the others. Without
// hedging, about eighteen of the writes take more than a second, and there are as many elections.
//
//test:norace
func TestLostPacketsHoldUpNobodyForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateTrio(t, lostPackets)
		leader, _ := c.leader()
		before, slow := leader.raft.CurrentTerm(), 0
		for i := range 1500 {
			began := time.Now()
			leader, _ = c.leader()
			propose(t, leader, repeatable(t, i))
			if time.Since(began) > time.Second {
				slow++
			}
			time.Sleep(100 * time.Millisecond)
		}
		if elections := leader.raft.CurrentTerm() - before; slow > 7 || elections > 8 {
			t.Errorf("%d writes took more than a second, with %d elections", slow, elections)
		}
	})
}
