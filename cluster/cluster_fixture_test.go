package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A trio is an in-process cluster, usually of three nodes, over an in-memory network.
type trio struct {
	t       testing.TB
	network *network
	nodes   []*Node
	configs []Config
}

// peerConfig returns the configuration of in-memory node i.
func (c *trio) peerConfig(i int) Config {
	config := testConfig(c.t)
	config.Name = fmt.Sprintf("n%d", i+1)
	config.Random = rand.NewChaCha8([32]byte{1, byte(i)})
	config.Timing = LAN()
	config.TickInterval = 50 * time.Millisecond
	config.Peers = &PeersConfig{Open: func(nodeID string) (Port, error) { return c.network.open(nodeID, addressOf(i)) }}
	return config
}

// mostlyIdle configures a node of a test that waits for minutes of virtual time. Three quarters of an idle cluster's
// messages only repeat the commit index, and they would take most of the test's CPU time.
func mostlyIdle(_ int, config *Config) { config.Timing.Commit = 200 * time.Millisecond }

func addressOf(i int) string { return fmt.Sprintf("10.0.0.%d:50052", i+1) }

// newTrio bootstraps a cluster and waits until all nodes are ready. change, if not nil, adjusts each configuration
// first.
func newTrio(t testing.TB, size int, change func(i int, c *Config)) *trio {
	t.Helper()
	c := &trio{t: t, network: newNetwork(), nodes: make([]*Node, size), configs: make([]Config, size)}
	for i := range size {
		c.configs[i] = c.peerConfig(i)
		if change != nil {
			change(i, &c.configs[i])
		}
	}
	t.Cleanup(c.stop)
	for i := range size {
		c.open(i)
	}
	c.found(c.nodes...)
	c.ready()
	return c
}

func (c *trio) open(i int) *Node {
	c.t.Helper()
	n, err := Open(c.configs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i] = n
	return n
}

// found bootstraps a cluster with these nodes as its voters.
func (c *trio) found(nodes ...*Node) {
	c.t.Helper()
	var members []Server
	for _, n := range nodes {
		members = append(members, Server{NodeID: n.Identity().NodeID, Address: n.peers.port.Address(), Voter: true})
	}
	if err := nodes[0].Found(members); err != nil {
		c.t.Fatal(err)
	}
	for _, n := range nodes[1:] {
		if err := n.Adopt(nodes[0].Identity().ClusterID, nodes[0].Identity().Lineage); err != nil {
			c.t.Fatal(err)
		}
	}
}

// ready waits until every running node is ready.
func (c *trio) ready() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n != nil {
			ready(c.t, n)
		}
	}
}

// stop closes the running nodes concurrently: a node that closes alone would wait for the others.
func (c *trio) stop() {
	var all sync.WaitGroup
	for i, n := range c.nodes {
		if n == nil {
			continue
		}
		c.nodes[i] = nil
		all.Go(func() {
			if err := n.Close(); err != nil {
				c.t.Error(err)
			}
		})
	}
	all.Wait()
}

// leader waits for a leader among the running nodes, except those listed, and returns it with its index.
func (c *trio) leader(but ...int) (*Node, int) {
	c.t.Helper()
	ctx := timeout(c.t)
	for {
		for i, n := range c.nodes {
			if n == nil || contains(but, i) {
				continue
			}
			if term, _ := n.LeadingTerm(); term != 0 && n.isLeaderIn(term) {
				return n, i
			}
		}
		c.wait(ctx, "a leader")
	}
}

func contains(all []int, i int) bool {
	for _, one := range all {
		if one == i {
			return true
		}
	}
	return false
}

// followers returns the indexes of the running nodes other than the leader.
func (c *trio) followers(leader int) []int {
	var all []int
	for i, n := range c.nodes {
		if n != nil && i != leader {
			all = append(all, i)
		}
	}
	return all
}

// wait pauses briefly, and fails the test once ctx has ended.
func (c *trio) wait(ctx context.Context, what string) {
	c.t.Helper()
	select {
	case <-time.After(5 * time.Millisecond):
	case <-ctx.Done():
		c.t.Fatalf("waited in vain for %s", what)
	}
}

// until waits for a condition.
func (c *trio) until(what string, is func() bool) {
	c.t.Helper()
	ctx := timeout(c.t)
	for !is() {
		c.wait(ctx, what)
	}
}

// crash stops a node the way kill -9 appears to its peers.
func (c *trio) crash(i int) {
	c.t.Helper()
	n := c.nodes[i]
	c.nodes[i] = nil
	c.network.crash(addressOf(i))
	if err := n.Close(); err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
		c.t.Error(err)
	}
}

// agree waits until all running nodes have applied the same index, and compares their digests. It reads both from one
// state, because an election can add an entry at any time.
func (c *trio) agree() {
	c.t.Helper()
	c.until("the nodes to have applied the same", func() bool {
		indexes := map[uint64]bool{}
		digests := map[[32]byte][]string{}
		for _, n := range c.nodes {
			if n != nil {
				state := n.Machine().Store().System()
				digest := fsm.Digest(state)
				indexes[state.Applied] = true
				indexes[n.Machine().Applied()] = true // it follows the store
				digests[digest] = append(digests[digest], n.Identity().NodeID)
			}
		}
		if len(indexes) > 1 {
			return false
		}
		if len(digests) > 1 {
			c.t.Errorf("these nodes have different digests at one index: %v", slices.Collect(maps.Values(digests)))
		}
		return true
	})
}

// changeMembers makes a configuration change on the leader, and repeats it if an election interrupts it.
func (c *trio) changeMembers(change func(leader *Node) (uint64, error)) {
	c.t.Helper()
	c.until("a configuration change", func() bool {
		leader, _ := c.leader()
		_, err := change(leader)
		if failure, ok := errors.AsType[*Error](err); ok && failure.Kind == NoLeader {
			return false
		}
		if err != nil {
			c.t.Fatal(err)
		}
		return true
	})
}

// repeatable returns a command that creates session i and has a request id.
func repeatable(t testing.TB, i int) []byte {
	return again(t, i, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{Session: &pb.Session{Id: sessionID(i)}}}})
}

// again encodes a command with a request id, so that it can be retried.
func again(t testing.TB, i int, c *logpb.Command) []byte {
	id := make([]byte, fsm.RequestIDBytes)
	binary.BigEndian.PutUint64(id, uint64(i)+1)
	c.RequestId, c.Fingerprint = id, id
	return encode(t, c)
}
