package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// Two processes with copies of one data folder are one node that votes twice. So a node that finds itself elsewhere than the configuration has
// it, or hears that it is, asks there whether it runs already: before it takes part, and every few seconds. The younger one ends, which may be the one that is
// where the configuration has it.
const (
	duplicateProbeTimeout  = time.Second
	duplicateCheckInterval = 10 * time.Second
)

// errDuplicateID says that another process has the id of this node.
var errDuplicateID = errors.New("this node runs twice")

// checkDuplicateAtStart asks at the address that the rows have for this node, before it starts.
func (n *Node) checkDuplicateAtStart() error {
	if n.peers == nil {
		return nil
	}
	var configured raft.Configuration
	if config := n.machine.Store().System().Config; len(config) > 0 {
		configured = raft.DecodeConfiguration(config)
	}
	duplicate, at := n.findDuplicate(context.Background(), configured)
	if duplicate == nil {
		return nil
	}
	return n.duplicateError(duplicate, at)
}

// watchForDuplicate asks now and then while the node runs.
func (n *Node) watchForDuplicate(ctx context.Context) {
	tick := time.NewTicker(duplicateCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		duplicate, at := n.findDuplicate(ctx, n.members())
		switch {
		case duplicate == nil:
		case time.Duration(duplicate.RunningFor) < time.Since(n.startedAt):
			n.logger.Error("another process has the data folder of this node, or a copy: stop it", "node", duplicate.NodeId, "address", at, "this_one", n.peers.port.Address())
		default:
			n.fatal(n.duplicateError(duplicate, at))
			return
		}
	}
}

func (n *Node) duplicateError(duplicate *peerpb.StatusReply, at string) error {
	return fmt.Errorf("%s has been running at %s for %v, and this one at %s has the same id: its data folder is a copy, or the other process was not stopped. "+
		"Stop one of them; to have one more node start it with an empty folder: %w",
		duplicate.NodeId, at, time.Duration(duplicate.RunningFor).Round(time.Second), n.peers.port.Address(), errDuplicateID)
}

// findDuplicate asks whoever is where a configuration has this node, and where gossip has heard of it, when that is not where it is. Nil is for nobody, or
// another node.
func (n *Node) findDuplicate(ctx context.Context, configured raft.Configuration) (duplicate *peerpb.StatusReply, at string) {
	self := raft.ServerID(n.Identity().NodeID)
	gossiped, _ := n.peers.addresses.seen(self)
	addresses := []string{gossiped}
	for _, s := range configured.Servers {
		if s.ID == self {
			addresses = append(addresses, string(s.Address))
		}
	}
	for _, at := range addresses {
		if at == "" || at == n.peers.port.Address() {
			continue
		}
		if duplicate := n.probeDuplicate(ctx, at); duplicate != nil {
			return duplicate, at
		}
	}
	return nil, ""
}

func (n *Node) probeDuplicate(ctx context.Context, at string) *peerpb.StatusReply {
	self := n.Identity().NodeID
	conn, err := n.peers.port.Connect(self, at)
	if err != nil {
		return nil
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, duplicateProbeTimeout)
	defer cancel()
	reply, err := graphgrpc.NewPeerServiceClient(conn).Status(ctx, &peerpb.StatusRequest{})
	if err != nil || reply.NodeId != self || len(reply.StartId) == 0 || bytes.Equal(reply.StartId, n.startID[:]) {
		return nil
	}
	return reply
}
