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

// Two processes on copies of one data directory share a node id and could vote twice. So if the configuration or gossip
// lists this node's id at another address, the node asks there whether it is already running: before it starts Raft,
// and periodically afterwards. The younger process exits, even if it is the one at the configured address.
const (
	duplicateProbeTimeout  = time.Second
	duplicateCheckInterval = 10 * time.Second
)

// errDuplicateID means that another process has this node's id.
var errDuplicateID = errors.New("duplicate node id")

// duplicateDetector is the part of a Node that looks for another process with the same node id.
type duplicateDetector struct {
	*raftNode
	life  *lifecycle
	fatal func(error)

	// startID is random at each start. It distinguishes a duplicate from this process under a second address.
	startID [16]byte
}

// checkDuplicateAtStart probes this node's address in the stored configuration, before Raft starts.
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

// watchForDuplicate probes periodically while the node runs.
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
			d.logger.Error("duplicate node id: another process uses this node's data directory or a copy of it; stop that process",
				"node", duplicate.NodeId, "address", at, "this_one", d.peers.port.Address())
		default:
			d.fatal(d.duplicateError(duplicate, at))
			return
		}
	}
}

func (d *duplicateDetector) duplicateError(duplicate *peerpb.StatusReply, at string) error {
	return fmt.Errorf("%s has been running at %s for %v, and this process at %s has the same id: its data directory is a copy, or the other process was not stopped. "+
		"Stop one of them; to add a node, start it with an empty data directory: %w",
		duplicate.NodeId, at, time.Duration(duplicate.RunningFor).Round(time.Second), d.peers.port.Address(), errDuplicateID)
}

// findDuplicate probes the addresses that gossip and the configuration have for this node's id, other than its own. It
// returns nil unless another process with that id responds.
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
	if err != nil || reply.NodeId != self {
		return nil
	}
	isOtherProcess := len(reply.StartId) > 0 && !bytes.Equal(reply.StartId, d.startID[:])
	if !isOtherProcess {
		return nil
	}
	return reply
}
