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

// duplicateDetector is the part of a Node that looks for another process with the same node id.
type duplicateDetector struct {
	*raftNode
	life  *lifecycle
	fatal func(error)

	// startID is random at each start. It distinguishes a duplicate from this process under a second address.
	startID [16]byte
}

// checkDuplicateAtStart asks at the address that the rows have for this node, before it starts.
func (d *duplicateDetector) checkDuplicateAtStart() error {
	if d.peers == nil {
		return nil
	}
	var configured raft.Configuration
	if config := d.machine.Store().System().Config; len(config) > 0 {
		configured = raft.DecodeConfiguration(config)
	}
	duplicate, at := d.findDuplicate(context.Background(), configured)
	if duplicate == nil {
		return nil
	}
	return d.duplicateError(duplicate, at)
}

// watchForDuplicate asks now and then while the node runs.
func (d *duplicateDetector) watchForDuplicate(ctx context.Context) {
	tick := time.NewTicker(duplicateCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		duplicate, at := d.findDuplicate(ctx, d.members())
		switch {
		case duplicate == nil:
		case time.Duration(duplicate.RunningFor) < time.Since(d.life.startedAt):
			d.logger.Error("another process has the data folder of this node, or a copy: stop it", "node", duplicate.NodeId, "address", at, "this_one", d.peers.port.Address())
		default:
			d.fatal(d.duplicateError(duplicate, at))
			return
		}
	}
}

func (d *duplicateDetector) duplicateError(duplicate *peerpb.StatusReply, at string) error {
	return fmt.Errorf("%s has been running at %s for %v, and this one at %s has the same id: its data folder is a copy, or the other process was not stopped. "+
		"Stop one of them; to have one more node start it with an empty folder: %w",
		duplicate.NodeId, at, time.Duration(duplicate.RunningFor).Round(time.Second), d.peers.port.Address(), errDuplicateID)
}

// findDuplicate asks whoever is where a configuration has this node, and where gossip has heard of it, when that is not where it is. Nil is for nobody, or
// another node.
func (d *duplicateDetector) findDuplicate(ctx context.Context, configured raft.Configuration) (duplicate *peerpb.StatusReply, at string) {
	self := raft.ServerID(d.nodeID())
	gossiped, _ := d.peers.addresses.seen(self)
	addresses := []string{gossiped}
	for _, s := range configured.Servers {
		if s.ID == self {
			addresses = append(addresses, string(s.Address))
		}
	}
	for _, at := range addresses {
		if at == "" || at == d.peers.port.Address() {
			continue
		}
		if duplicate := d.probeDuplicate(ctx, at); duplicate != nil {
			return duplicate, at
		}
	}
	return nil, ""
}

func (d *duplicateDetector) probeDuplicate(ctx context.Context, at string) *peerpb.StatusReply {
	self := d.nodeID()
	conn, err := d.peers.port.Connect(self, at)
	if err != nil {
		return nil
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, duplicateProbeTimeout)
	defer cancel()
	reply, err := graphgrpc.NewPeerServiceClient(conn).Status(ctx, &peerpb.StatusRequest{})
	if err != nil || reply.NodeId != self || len(reply.StartId) == 0 || bytes.Equal(reply.StartId, d.startID[:]) {
		return nil
	}
	return reply
}
