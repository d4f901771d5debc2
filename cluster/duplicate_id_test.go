package cluster

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
)

// TestACopiedFolderIsRefusedBesideItsOriginal checks that a node on a copied data directory cannot start while the
// original runs, because both would vote under one id. It may start once the original has stopped.
func TestACopiedFolderIsRefusedBesideItsOriginal(t *testing.T) {
	c := newTrio(t, 3, func(_ int, config *Config) { *config = inFolder(t, *config) })
	propose(t, c.nodes[0], repeatable(t, 0))
	id := c.nodes[1].Identity().NodeID
	c.stop()
	copied := crashed(t, c.configs[1])
	copied.Peers = &PeersConfig{Open: func(nodeID string) (Port, error) { return c.network.open(nodeID, addressOf(8)) }}
	for i := range c.nodes {
		c.open(i)
	}
	c.ready()
	_, err := Open(copied)
	if !errors.Is(err, errDuplicateID) || !strings.Contains(err.Error(), addressOf(1)) || !strings.Contains(err.Error(), addressOf(8)) {
		t.Fatalf("beside its original: %v", err)
	}
	c.crash(1)
	n, err := Open(copied)
	if err != nil {
		t.Fatal(err)
	}
	defer stop(t, n)
	if n.Identity().NodeID != id {
		t.Errorf("it is %s, want %s", n.Identity().NodeID, id)
	}
}

// TestOnlyTheSameNodeIsATwin checks that no duplicate is reported for a different node, an unused address, or this
// process under a second address.
func TestOnlyTheSameNodeIsATwin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 2, nil)
		n := c.nodes[0]
		for what, at := range map[string]string{"another node": addressOf(1), "nobody": addressOf(8), "where it is": addressOf(0)} {
			members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n.Identity().NodeID), Address: raft.ServerAddress(at)}}}
			if twin, _ := n.duplicates.findDuplicate(t.Context(), members); twin != nil {
				t.Errorf("%s, asked at %s, is taken for a twin: %v", what, at, twin)
			}
		}
	})
}

// A counter counts the bytes read.
type counter struct {
	io.Reader
	read int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.read += int64(n)
	return n, err
}

// again starts a second in-memory node with the same id at the given address. The channel receives its fatal error.
func (c *trio) again(node, address int) (*Node, <-chan error) {
	c.t.Helper()
	seed := [32]byte{1, byte(node)}
	used := &counter{Reader: rand.NewChaCha8(seed)}
	if _, err := (identity.New{Name: "n", Random: used, Created: time.Now(), CreatedBy: "v"}).Make(); err != nil {
		c.t.Fatal(err)
	}
	config := c.peerConfig(node)
	config.Random = io.MultiReader(io.LimitReader(rand.NewChaCha8(seed), used.read), rand.NewChaCha8([32]byte{9, byte(address)}))
	config.Peers.Open = func(nodeID string) (Port, error) { return c.network.open(nodeID, addressOf(address)) }
	ended := make(chan error, 1)
	config.Fatal = func(err error) { ended <- err }
	n, err := Open(config)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if err := n.Close(); err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
			c.t.Log(err)
		}
	})
	leader, _ := c.leader()
	if err := n.Adopt(leader.Identity().ClusterID, leader.Identity().Lineage); err != nil {
		c.t.Fatal(err)
	}
	for _, other := range c.nodes { // so that it receives the configuration
		if other != nil {
			other.NoteAddress(n.Identity().NodeID, addressOf(address))
		}
	}
	return n, ended
}

func wantTwin(t *testing.T, ended <-chan error, at int) {
	t.Helper()
	select {
	case err := <-ended:
		if !errors.Is(err, errDuplicateID) || !strings.Contains(err.Error(), addressOf(at)) {
			t.Errorf("it ended: %v", err)
		}
	case <-timeout(t).Done():
		t.Error("it goes on")
	}
}

// TestTheYoungerOfTwoEnds checks that a duplicate exits even if it could not reach the original at startup.
func TestTheYoungerOfTwoEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, mostlyIdle)
		_, at := c.leader()
		original := (at + 1) % 3
		n, ended := c.again(original, 8)
		if id := c.nodes[original].Identity().NodeID; n.Identity().NodeID != id {
			t.Fatalf("it is %s, want %s", n.Identity().NodeID, id)
		}
		c.network.crashLinks(addressOf(original))
		wantTwin(t, ended, original)
	})
}

// TestTheYoungerEndsWhereTheConfigurationHasIt checks that the younger process exits even if it runs at the configured
// address and the duplicate is known only through gossip.
func TestTheYoungerEndsWhereTheConfigurationHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, mostlyIdle)
		_, at := c.leader()
		original := (at + 1) % 3
		c.crash(original)
		_, stays := c.again(original, 8)
		time.Sleep(time.Minute)
		n, ended := c.again(original, original)
		n.NoteAddress(n.Identity().NodeID, addressOf(8))
		wantTwin(t, ended, 8)
		if len(stays) > 0 {
			t.Errorf("the older one has ended: %v", <-stays)
		}
	})
}
