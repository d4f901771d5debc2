package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// A fakeGossip connects the nodes of one process. Every node sees every change at once; it has no loss, no failure detection
// and no encryption.
type fakeGossip struct {
	mu      sync.Mutex
	live    map[string]gossip.Member
	gone    map[string]gossip.Member
	changed chan struct{}
}

func newFakeGossip() *fakeGossip {
	return &fakeGossip{live: map[string]gossip.Member{}, gone: map[string]gossip.Member{}, changed: make(chan struct{})}
}

func (g *fakeGossip) come(nodeID string, m gossip.Metadata) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.gone, nodeID)
	g.live[nodeID] = gossip.Member{NodeID: nodeID, Metadata: m, State: gossip.Alive}
	g.tellLocked()
}

func (g *fakeGossip) leave(nodeID string, s gossip.State) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.live[nodeID]
	m.State = s
	g.gone[nodeID] = m
	delete(g.live, nodeID)
	g.tellLocked()
}

func (g *fakeGossip) tellLocked() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// A gossipView is one node's view of the fakeGossip. Once the node has a cluster, it hides other clusters.
type gossipView struct {
	gossip *fakeGossip
	nodeID string
}

func (e gossipView) listLocked(from map[string]gossip.Member) []gossip.Member {
	mine := e.gossip.live[e.nodeID].ClusterID
	var all []gossip.Member
	for _, m := range from {
		if mine == "" || m.ClusterID == "" || m.ClusterID == mine {
			all = append(all, m)
		}
	}
	return all
}

func (e gossipView) Members() []gossip.Member {
	e.gossip.mu.Lock()
	defer e.gossip.mu.Unlock()
	return e.listLocked(e.gossip.live)
}

func (e gossipView) Departed() []gossip.Member {
	e.gossip.mu.Lock()
	defer e.gossip.mu.Unlock()
	return e.listLocked(e.gossip.gone)
}

func (e gossipView) Elsewhere() string { return "" }

func (e gossipView) Unjoined() error { return nil }

func (e gossipView) Address() string { return "" }

func (e gossipView) Join(string) error { return nil }

func (e gossipView) Changed() <-chan struct{} {
	e.gossip.mu.Lock()
	defer e.gossip.mu.Unlock()
	return e.gossip.changed
}

func (e gossipView) Update(m gossip.Metadata) error {
	e.gossip.come(e.nodeID, m)
	return nil
}

// A testCluster is a set of nodes that discover each other.
type testCluster struct {
	t       testing.TB
	network *network
	gossip  *fakeGossip
	nodes   []*testNode
}

// A testNode is one node, which can be stopped and restarted.
type testNode struct {
	cluster *testCluster
	config  Config
	members MembersConfig
	address string
	// gossip opens the node's gossip. If it is nil, the node uses the fakeGossip.
	gossip func(nodeID string, said gossip.Metadata) Gossip

	node   *Node
	runner *Members
}

func newTestCluster(t testing.TB) *testCluster {
	c := &testCluster{t: t, network: newNetwork(), gossip: newFakeGossip()}
	t.Cleanup(c.stop)
	return c
}

// addNode creates a node without starting it.
func (c *testCluster) addNode(config Config, members MembersConfig) *testNode {
	i := len(c.nodes)
	w := &testNode{cluster: c, config: config, members: members, address: addressOf(i)}
	w.config.Name = fmt.Sprintf("n%d", i+1)
	w.config.Random = rand.NewChaCha8([32]byte{2, byte(i)})
	w.config.Timing = LAN()
	mostlyIdle(i, &w.config)
	w.config.TickInterval = 50 * time.Millisecond
	c.nodes = append(c.nodes, w)
	return w
}

func (w *testNode) start() {
	c := w.cluster
	c.t.Helper()
	var err error
	if w.runner, err = NewMembers(w.members); err != nil {
		c.t.Fatal(err)
	}
	config := w.config
	config.Peers = &PeersConfig{
		Open:        func(nodeID string) (Port, error) { return c.network.open(nodeID, w.address) },
		Register:    w.runner.Register,
		ReadReplica: w.members.ReadReplica,
	}
	if w.node, err = Open(config); err != nil {
		c.t.Fatal(err)
	}
	said, err := w.runner.Metadata(w.node)
	if err != nil {
		c.t.Fatal(err)
	}
	var hears Gossip = gossipView{c.gossip, w.id()}
	if w.gossip != nil {
		hears = w.gossip(w.id(), said)
	} else {
		c.gossip.come(w.id(), said)
	}
	if err := w.runner.Start(w.node, hears); err != nil {
		c.t.Fatal(err)
	}
}

func (w *testNode) id() string { return w.node.Identity().NodeID }

// stop stops a node: as SIGTERM does if it leaves, else as kill -9 does.
func (w *testNode) stop(leaves bool) {
	if w.node == nil {
		return
	}
	w.runner.Close()
	if leaves {
		w.cluster.gossip.leave(w.id(), gossip.Left)
	} else {
		w.cluster.gossip.leave(w.id(), gossip.Dead)
		w.cluster.network.crash(w.address)
	}
	n := w.node
	w.node = nil
	if err := n.Close(); err != nil && leaves {
		w.cluster.t.Error(err)
	}
}

// stop stops all running nodes concurrently: a node that closes alone would wait for the others.
func (c *testCluster) stop() {
	for _, w := range c.nodes {
		if w.node != nil {
			w.runner.Close()
		}
	}
	var all sync.WaitGroup
	for _, w := range c.nodes {
		if n := w.node; n != nil {
			w.node = nil
			all.Go(func() {
				if err := n.Close(); err != nil {
					c.t.Error(err)
				}
			})
		}
	}
	all.Wait()
}

// until waits for a condition.
func (c *testCluster) until(what string, is func() bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	for !is() {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			for _, w := range c.nodes {
				if w.node != nil {
					s, err := w.node.Status()
					c.t.Logf("%s: %+v, %v", w.id(), s, err)
				}
			}
			c.t.Fatalf("waited in vain for %s", what)
		}
	}
}

// leader returns the ready leader, or nil.
func (c *testCluster) leader() *testNode {
	for _, w := range c.nodes {
		if w.node == nil {
			continue
		}
		if term, _ := w.node.LeadingTerm(); term != 0 && w.node.isLeaderIn(term) {
			return w
		}
	}
	return nil
}

// has waits until every running node is in one cluster with exactly these voters and non-voters.
func (c *testCluster) has(voters, others []*testNode) {
	c.t.Helper()
	want := map[string]bool{}
	for _, w := range voters {
		want[w.id()] = true
	}
	for _, w := range others {
		want[w.id()] = false
	}
	c.until(fmt.Sprintf("members %v", want), func() bool {
		for _, w := range append(slices.Clone(voters), others...) {
			m, err := w.node.Configuration()
			if err != nil || len(m.Servers) != len(want) || w.node.Ready() != nil {
				return false
			}
			for _, s := range m.Servers {
				if voter, known := want[s.NodeID]; !known || voter != s.Voter {
					return false
				}
			}
			if w.node.Identity().ClusterID != voters[0].node.Identity().ClusterID {
				return false
			}
		}
		return true
	})
}

// addressed waits until the configuration has the current address of each of these nodes.
func (c *testCluster) addressed(nodes ...*testNode) {
	c.t.Helper()
	c.until("the new addresses", func() bool {
		l := c.leader()
		if l == nil {
			return false
		}
		m, err := l.node.Configuration()
		for _, w := range nodes {
			if s, ok := m.Find(w.id()); err != nil || !ok || s.Address != w.address {
				return false
			}
		}
		return true
	})
}

func (c *testCluster) operate(what string, do func(*membership.Keeper) error) {
	c.t.Helper()
	var err error
	c.until(what, func() bool {
		if l := c.leader(); l != nil {
			err = do(l.runner.Keeper())
			return err == nil
		}
		return false
	})
}
