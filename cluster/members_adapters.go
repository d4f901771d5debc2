package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// memberNode adapts the node for membership.Bootstrapper.
type memberNode struct{ runner *memberRunner }

// Cluster returns the cluster that the node belongs to.
func (m memberNode) Cluster() membership.Cluster {
	meta := m.runner.node.Identity()
	return membership.Cluster{ID: meta.ClusterID, Lineage: meta.Lineage}
}

// Found bootstraps a cluster with these voters.
func (m memberNode) Found(_ context.Context, voters []membership.Server) error {
	n := m.runner.node
	var servers []Server
	for _, v := range voters {
		s := Server{NodeID: string(v.ID), Address: v.Address, Voter: true}
		if s.NodeID == n.Identity().NodeID {
			s.Address = n.peers.port.Address()
		}
		servers = append(servers, s)
	}
	err := n.Found(servers)
	m.runner.publish()
	return err
}

// Adopt joins the node to a cluster.
func (m memberNode) Adopt(c membership.Cluster) error {
	err := m.runner.node.Adopt(c.ID, c.Lineage)
	m.runner.publish()
	return err
}

// memberGossip adapts gossip for package membership.
type memberGossip struct{ runner *memberRunner }

// Servers returns the live nodes. This node is described by its current state, which may be newer than its gossip.
func (m memberGossip) Servers() []membership.Server {
	self := m.runner.report()
	servers := []membership.Server{serverOf(self)}
	for _, g := range m.runner.gossip.Members() {
		if g.NodeID != string(self.ID) {
			servers = append(servers, membership.Server{
				ID: membership.NodeID(g.NodeID), ClusterID: g.ClusterID, Address: g.PeerAddr, API: g.APIAddr,
				Role:    roleOf(g.Role),
				Version: g.Version, MinLevel: g.MinFeature, MaxLevel: g.MaxFeature, Expect: g.Expect, Founded: g.Founded,
			})
		}
	}
	return servers
}

func serverOf(r membership.Report) membership.Server {
	return membership.Server{
		ID: r.ID, ClusterID: r.Cluster.ID, Address: r.Address, API: r.API, Role: r.Role, Version: r.Version,
		MinLevel: r.MinLevel, MaxLevel: r.MaxLevel, Expect: r.Expect, Founded: r.Configured,
	}
}

func roleOf(r gossip.Role) membership.Role {
	switch r {
	case gossip.Voter:
		return membership.RoleVoter
	case gossip.Reader:
		return membership.RoleReader
	case gossip.Removed:
		return membership.RoleRemoved
	}
	return membership.Role(r.String())
}

// Left returns the nodes that left gracefully.
func (m memberGossip) Left() []membership.NodeID {
	var left []membership.NodeID
	for _, d := range m.runner.gossip.Departed() {
		if d.State == gossip.Left {
			left = append(left, membership.NodeID(d.NodeID))
		}
	}
	return left
}

// Unjoined implements [Gossip.Unjoined].
func (m memberGossip) Unjoined() error { return m.runner.gossip.Unjoined() }

// Changed implements [Gossip.Changed].
func (m memberGossip) Changed() <-chan struct{} { return m.runner.gossip.Changed() }

// memberRaft adapts Raft for membership.Keeper, the reconciler.
type memberRaft struct{ runner *memberRunner }

// Leading reports whether this node is a ready leader, and in which term.
func (m memberRaft) Leading() (term uint64, ok bool) {
	term, _ = m.runner.node.LeadingTerm()
	return term, term != 0
}

// LeadershipChanged returns a channel that is closed when the result of Leading changes.
func (m memberRaft) LeadershipChanged() <-chan struct{} {
	_, changed := m.runner.node.LeadingTerm()
	return changed
}

// Configuration returns the latest configuration that this node knows.
func (m memberRaft) Configuration() (membership.Configuration, error) {
	have, err := m.runner.node.Configuration()
	if err != nil {
		return membership.Configuration{}, err
	}
	c := membership.Configuration{Index: have.Index}
	for _, s := range have.Servers {
		c.Members = append(c.Members, membership.Member{ID: membership.NodeID(s.NodeID), Address: s.Address, Voter: s.Voter})
	}
	return c, nil
}

// Change makes one configuration change.
func (m memberRaft) Change(ctx context.Context, c membership.Change) error {
	n, id := m.runner.node, string(c.ID)
	var err error
	switch {
	case c.Kind == membership.Promote, c.Kind == membership.Move && c.Voter:
		_, err = n.AddVoter(ctx, id, c.Address, c.After)
	case c.Kind == membership.Add, c.Kind == membership.Move:
		_, err = n.AddNonvoter(ctx, id, c.Address, c.After)
	case c.Kind == membership.Demote:
		_, err = n.DemoteVoter(ctx, id, c.After)
	case c.Kind == membership.Remove:
		_, err = n.RemoveServer(ctx, id, c.After)
	default:
		panic(fmt.Sprintf("change %v", c.Kind))
	}
	return err
}

// Report returns this node's status.
func (m memberRaft) Report() membership.Report { return m.runner.report() }

// Level returns the feature level of the replicated state.
func (m memberRaft) Level() uint32 { return m.runner.node.machine.Store().System().FeatureLevel }

// Raise raises the feature level.
func (m memberRaft) Raise(ctx context.Context, level uint32) error {
	return m.runner.node.RaiseFeatureLevel(ctx, level)
}

// RaiseFeatureLevel raises the feature level of the replicated state if it is lower (docs/internals/decisions.md, D1). Afterwards
// a release that does not know the level cannot run. Every member must support the level: on a node with peers,
// membership.Keeper's Finalize checks that and then calls this. On a node that is not the leader, the error is of the
// kind NoLeader.
func (n *Node) RaiseFeatureLevel(_ context.Context, level uint32) error {
	if level > fsm.FeatureLevel {
		return fmt.Errorf("raise the feature level to %d: this release supports at most %d", level, fsm.FeatureLevel)
	}
	if term, _ := n.leaderReady.state(); term == 0 {
		return definite(NoLeader, fmt.Errorf("raise the feature level to %d: this node is not the leader", level))
	}
	return n.raiseFeatureLevel(level)
}

func (n *raftNode) raiseFeatureLevel(level uint32) error {
	if n.machine.Store().System().FeatureLevel >= level {
		return nil
	}
	command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: level}}})
	if err != nil {
		return fmt.Errorf("raise the feature level to %d: %w", level, err)
	}
	// Reuse the last commit timestamp: the command needs no time of its own, and the local clock may be wrong.
	results, err := n.commitDirect([]*logpb.Stamped{{Stamp: n.machine.Store().System().Instant, Command: command}})
	if err != nil {
		return fmt.Errorf("raise the feature level to %d: %w", level, applyError(err))
	}
	return results[0].Err
}

// memberPeers is the client of the membership service of other nodes.
type memberPeers struct{ runner *memberRunner }

func (m memberPeers) client(to membership.Server) (graphgrpc.MembershipServiceClient, error) {
	conn, err := m.runner.node.Connect(string(to.ID), to.Address)
	if err != nil {
		return nil, err
	}
	return graphgrpc.NewMembershipServiceClient(conn), nil
}

// Ask requests a node's status, and exchanges the removed nodes and the intended size with it.
func (m memberPeers) Ask(ctx context.Context, to membership.Server) (membership.Report, error) {
	client, err := m.client(to)
	if err != nil {
		return membership.Report{}, err
	}
	s, err := client.Report(ctx, &peerpb.ReportRequest{Removed: m.runner.removed.list(), IntendedSize: m.runner.size.current()})
	if err == nil && s.ClusterId == m.runner.node.Identity().ClusterID {
		m.runner.mergeRemovals(s.Removed)
		m.runner.size.merge(s.IntendedSize)
	}
	if err != nil {
		return membership.Report{}, err
	}
	return membership.Report{
		ID: membership.NodeID(s.NodeId), Cluster: membership.Cluster{ID: s.ClusterId, Lineage: s.Lineage},
		Address: s.PeerAddress, API: s.ApiAddress,
		Role: membership.Role(s.Role), Version: s.Version, Configured: s.Configured, Expect: int(s.Expect),
		MinLevel: s.MinFeatureLevel, MaxLevel: s.MaxFeatureLevel, State: s.State, Leader: membership.NodeID(s.LeaderId),
		Term:      s.Term,
		LastIndex: s.LastLogIndex, Committed: s.Committed, Applied: s.Applied, Revision: s.Revision,
		LastContact: time.Duration(s.LastContact), Problem: s.Problem,
	}, nil
}

// Welcome asks a node to join a cluster.
func (m memberPeers) Welcome(ctx context.Context, to membership.Server, w membership.Welcome) error {
	client, err := m.client(to)
	if err != nil {
		return err
	}
	reply, err := client.TakeIn(ctx, &peerpb.TakeInRequest{From: string(w.From), ClusterId: w.Cluster.ID,
		Lineage: w.Cluster.Lineage})
	return refusal(reply, err)
}

// Pledge asks a node for its bootstrap promise.
func (m memberPeers) Pledge(ctx context.Context, to membership.Server, p membership.Pledge) error {
	client, err := m.client(to)
	if err != nil {
		return err
	}
	reply, err := client.Pledge(ctx, &peerpb.PledgeRequest{From: string(p.From), Expect: uint32(p.Expect)})
	return refusal(reply, err)
}

// Tell assigns a role to a node.
func (m memberPeers) Tell(ctx context.Context, to membership.Server, r membership.Role) error {
	if to.ID == membership.NodeID(m.runner.node.Identity().NodeID) {
		return m.runner.setRole(r)
	}
	client, err := m.client(to)
	if err != nil {
		return err
	}
	reply, err := client.SetRole(ctx, &peerpb.SetRoleRequest{Role: string(r)})
	return refusal(reply, err)
}

func refusal(reply interface{ GetRefusal() string }, err error) error {
	if err != nil {
		return err
	}
	if text := reply.GetRefusal(); text != "" {
		return errors.New(text)
	}
	return nil
}

// memberServer serves the membership service to other nodes.
type memberServer struct {
	graphgrpc.UnimplementedMembershipServiceServer
	members *Members
}

func (s *memberServer) runner() (*memberRunner, error) {
	w := s.members.running.Load()
	if w == nil {
		return nil, errNotStarted
	}
	return w, nil
}

// Report returns this node's status.
func (s *memberServer) Report(_ context.Context, request *peerpb.ReportRequest) (*peerpb.ReportReply, error) {
	w, err := s.runner()
	if err != nil {
		return nil, err
	}
	w.mergeRemovals(request.Removed)
	w.size.merge(request.IntendedSize)
	r := w.report()
	return &peerpb.ReportReply{
		NodeId: string(r.ID), ClusterId: r.Cluster.ID, Lineage: r.Cluster.Lineage, PeerAddress: r.Address, ApiAddress: r.API,
		Role: string(r.Role), Version: r.Version, Configured: r.Configured, Expect: uint32(r.Expect),
		MinFeatureLevel: r.MinLevel, MaxFeatureLevel: r.MaxLevel, State: r.State, LeaderId: string(r.Leader), Term: r.Term,
		LastLogIndex: r.LastIndex, Committed: r.Committed, Applied: r.Applied, Revision: r.Revision,
		LastContact: int64(r.LastContact), Problem: r.Problem, Removed: w.removed.list(),
		GossipAddress: w.gossip.Address(), IntendedSize: w.size.current(),
	}, nil
}

// Pledge gives or refuses this node's bootstrap promise.
func (s *memberServer) Pledge(_ context.Context, request *peerpb.PledgeRequest) (*peerpb.PledgeReply, error) {
	w, err := s.runner()
	if err != nil {
		return nil, err
	}
	return &peerpb.PledgeReply{Refusal: textOf(w.bootstrapper.Pledge(membership.Pledge{From: membership.NodeID(request.From),
		Expect: int(request.Expect)}))}, nil
}

// TakeIn joins this node to a cluster.
func (s *memberServer) TakeIn(_ context.Context, request *peerpb.TakeInRequest) (*peerpb.TakeInReply, error) {
	w, err := s.runner()
	if err != nil {
		return nil, err
	}
	welcome := membership.Welcome{From: membership.NodeID(request.From),
		Cluster: membership.Cluster{ID: request.ClusterId, Lineage: request.Lineage}}
	return &peerpb.TakeInReply{Refusal: textOf(w.bootstrapper.Welcome(welcome))}, nil
}

// SetRole assigns a role to this node.
func (s *memberServer) SetRole(_ context.Context, request *peerpb.SetRoleRequest) (*peerpb.SetRoleReply, error) {
	w, err := s.runner()
	if err != nil {
		return nil, err
	}
	return &peerpb.SetRoleReply{Refusal: textOf(w.setRole(membership.Role(request.Role)))}, nil
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
