package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// rejoinInterval is how often a node looks for members that are missing from gossip.
const rejoinInterval = 5 * time.Second

// runGossipRejoin joins the gossip of Raft members that gossip does not list. Without it, once all seed addresses are
// gone, a restarted node would find no peers, and the leader would not learn of a new node that joins through another
// member. Every node runs it, because electing a leader may first require finding members that changed address.
func (w *memberRunner) runGossipRejoin(ctx context.Context) {
	tick := time.NewTicker(rejoinInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, s := range w.missingFromGossip() {
			if err := w.joinMember(ctx, s); err != nil {
				w.node.logger.Debug("joining a member's gossip failed; will retry", "node", s.ID, "error", err)
			}
		}
	}
}

// missingFromGossip returns the Raft members that gossip does not list.
func (w *memberRunner) missingFromGossip() []raft.Server {
	known := map[raft.ServerID]bool{raft.ServerID(w.node.Identity().NodeID): true}
	for _, m := range w.gossip.Members() {
		known[raft.ServerID(m.NodeID)] = true
	}
	var all []raft.Server
	for _, s := range w.node.members().Servers {
		if !known[s.ID] {
			all = append(all, s)
		}
	}
	return all
}

// joinMember asks a member for its gossip address and joins that.
func (w *memberRunner) joinMember(ctx context.Context, s raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, membership.DefaultAskTimeout)
	defer cancel()
	client, err := memberPeers{w}.client(membership.Server{ID: membership.NodeID(s.ID), Address: string(s.Address)})
	if err != nil {
		return err
	}
	reply, err := client.Report(ctx, &peerpb.ReportRequest{})
	if err != nil || reply.GossipAddress == "" {
		return err
	}
	return w.gossip.Join(reply.GossipAddress)
}
