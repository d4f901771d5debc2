//go:build !wasip1

package cluster

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/memnet"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// gossipsOn makes a node use the real gossip implementation, on a host of an in-memory network and with one seed.
func (w *testNode) gossipsOn(network *memnet.Network, host, seed string) {
	t := w.cluster.t
	w.gossip = func(nodeID string, said gossip.Metadata) Gossip {
		h := network.Host(host)
		packets, err := h.ListenPacket(gossip.DefaultPort)
		if err != nil {
			t.Fatal(err)
		}
		streams, err := h.Listen(gossip.DefaultPort)
		if err != nil {
			t.Fatal(err)
		}
		key, err := secret.New(bytes.Repeat([]byte("k"), secret.MinBytes))
		if err != nil {
			t.Fatal(err)
		}
		g, err := gossip.Open(t.Context(), gossip.Config{
			NodeID: nodeID, Metadata: said, Secrets: []secret.Secret{key}, Packets: packets, Streams: streams, Seeds: []string{seed}, Dial: h.Dial,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			w.runner.Close()
			if err := g.Close(); err != nil {
				t.Error(err)
			}
		})
		return g
	}
}

// TestMembersMeetWithoutSeeds starts two members that know each other only through Raft, as after a restart when their
// only seed is permanently gone. A node that joins through the follower must still be added.
func TestMembersMeetWithoutSeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // let memberlist's pending work finish
		c, network := newTestCluster(t), memnet.New()
		var founders []Server
		for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
			w := c.addNode(testConfig(t), MembersConfig{Joins: true})
			w.gossipsOn(network, host, "10.0.0.9")
			w.start()
			founders = append(founders, Server{NodeID: w.id(), Address: w.address, Voter: true})
		}
		first := c.nodes[0].node
		if err := first.Found(founders); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes[1].node.Adopt(first.Identity().ClusterID, first.Identity().Lineage); err != nil {
			t.Fatal(err)
		}
		c.has(c.nodes, nil)
		follows := "10.0.0.1"
		if c.leader() == c.nodes[0] {
			follows = "10.0.0.2"
		}
		joiner := c.addNode(testConfig(t), MembersConfig{Joins: true})
		joiner.gossipsOn(network, "10.0.0.3", follows)
		joiner.start()
		c.has(c.nodes, nil)
		c.stop()
	})
}
