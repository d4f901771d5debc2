package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// commandTimeout bounds one run of the command line, including its start; askTimeout bounds one RPC to a node.
	commandTimeout = 3 * time.Minute
	askTimeout     = 30 * time.Second
)

var (
	errDisagree = errors.New("nodes do not see the same cluster")
	errNoLeader = errors.New("no leader is known")
	errDigests  = errors.New("nodes have different states at one revision")
)

// Command runs `memory-graph <args> --address <node>` on the client's host and returns its output.
func (c *Cluster) Command(ctx context.Context, node *Node, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.config.Binary, append(args, "--address", node.place().API)...)
	cmd.Env = append(cmd.Environ(), c.config.Security.env()...)
	bind(cmd)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := c.config.Network.Start(cmd, Client); err != nil {
		return nil, fmt.Errorf("memory-graph %v: %w", args, err)
	}
	if err := cmd.Wait(); err != nil {
		return nil, fmt.Errorf("memory-graph %v at %s: %w: %s", args, node.Name(), err, errs.Bytes())
	}
	return out.Bytes(), nil
}

// ask makes one call to ClusterService.
func ask[Q, A any](
	ctx context.Context, c *Cluster, node *Node,
	method func(graphgrpc.ClusterServiceClient, context.Context, Q, ...grpc.CallOption) (A, error), question Q,
) (answer A, err error) {
	conn, err := c.Dial(node.place().API)
	if err != nil {
		return answer, err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if answer, err = method(graphgrpc.NewClusterServiceClient(conn), ctx, question); err != nil {
		return answer, fmt.Errorf("ask %s: %w", node.Name(), err)
	}
	return answer, nil
}

// Status returns one node's view of the cluster.
func (c *Cluster) Status(ctx context.Context, node *Node) (*pb.ClusterStatusResponse, error) {
	return ask(ctx, c, node, graphgrpc.ClusterServiceClient.Status, &pb.ClusterStatusRequest{})
}

// Transfer requests a leadership transfer through a node.
func (c *Cluster) Transfer(ctx context.Context, node *Node) (*pb.ClusterTransferLeaderResponse, error) {
	return ask(ctx, c, node, graphgrpc.ClusterServiceClient.TransferLeader, &pb.ClusterTransferLeaderRequest{})
}

// Remove asks the leader to remove a member permanently.
func (c *Cluster) Remove(ctx context.Context, leader *Node, id string) error {
	_, err := ask(ctx, c, leader, graphgrpc.ClusterServiceClient.Remove, &pb.ClusterRemoveRequest{NodeId: id})
	return err
}

// Promote asks the leader to make a member a voter.
func (c *Cluster) Promote(ctx context.Context, leader *Node, id string) error {
	_, err := ask(ctx, c, leader, graphgrpc.ClusterServiceClient.Promote, &pb.ClusterPromoteRequest{NodeId: id})
	return err
}

// Demote asks the leader to make a member a non-voter.
func (c *Cluster) Demote(ctx context.Context, leader *Node, id string) error {
	_, err := ask(ctx, c, leader, graphgrpc.ClusterServiceClient.Demote, &pb.ClusterDemoteRequest{NodeId: id})
	return err
}

// Snapshot asks a node to flush its store and compact its log.
func (c *Cluster) Snapshot(ctx context.Context, node *Node) (*pb.ClusterSnapshotResponse, error) {
	return ask(ctx, c, node, graphgrpc.ClusterServiceClient.Snapshot, &pb.ClusterSnapshotRequest{})
}

// Digest asks a node for the digest of its own state.
func (c *Cluster) Digest(ctx context.Context, node *Node) (*pb.ClusterDigestResponse, error) {
	return ask(ctx, c, node, graphgrpc.ClusterServiceClient.Digest, &pb.ClusterDigestRequest{})
}

// NodeOf returns the node with a member id, or nil.
func (c *Cluster) NodeOf(id string) *Node {
	for _, node := range c.Nodes {
		if strings.HasPrefix(id, node.Name()+"-") {
			return node
		}
	}
	return nil
}

// AwaitLeader waits until the given nodes agree on a leader among themselves, and returns it. Without arguments it uses
// all running nodes.
func (c *Cluster) AwaitLeader(ctx context.Context, among ...*Node) (leader *Node, err error) {
	err = await(ctx, "there is a leader", func(ctx context.Context) (bool, error) {
		nodes := among
		if len(nodes) == 0 {
			nodes = c.running()
		}
		leader, err = c.commonLeader(ctx, nodes)
		return err == nil, err
	})
	return leader, err
}

// commonLeader returns the leader that all the nodes report.
func (c *Cluster) commonLeader(ctx context.Context, nodes []*Node) (*Node, error) {
	var seen string
	for _, node := range nodes {
		s, err := c.Status(ctx, node)
		if err != nil {
			return nil, err
		}
		if s.GetLeader() == "" || seen != "" && seen != s.GetLeader() {
			return nil, fmt.Errorf("%w: %s says that %q leads, another that %q does", errNoLeader, node.Name(), s.GetLeader(), seen)
		}
		seen = s.GetLeader()
	}
	leader := c.NodeOf(seen)
	if slices.Contains(nodes, leader) {
		return leader, nil
	}
	return nil, fmt.Errorf("%w: %q leads, which is none of those asked", errNoLeader, seen)
}

func (c *Cluster) running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(node *Node) bool { return !node.Running() })
}

// Others returns all nodes except the given one.
func (c *Cluster) Others(node *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Node) bool { return other == node })
}

// AwaitWhole waits until every node reports the same leader, every node as a voter, and no other member. It fails at
// once if a process has died.
func (c *Cluster) AwaitWhole(ctx context.Context) error {
	return await(ctx, "the cluster is whole", func(ctx context.Context) (bool, error) {
		var first *pb.ClusterStatusResponse
		for i, node := range c.Nodes {
			if err := node.checkAlive(); err != nil {
				return false, &final{fmt.Errorf("%s: %w", node.Name(), err)}
			}
			s, err := c.Status(ctx, node)
			if err != nil {
				return false, err
			}
			if err := c.checkMembership(s); err != nil {
				return false, fmt.Errorf("node %s: %w", node.Name(), err)
			}
			if i == 0 {
				first = s
			}
			if s.GetLeader() != first.GetLeader() || s.GetClusterId() != first.GetClusterId() {
				return false, fmt.Errorf("%w: %v and %v", errDisagree, first, s)
			}
		}
		return true, nil
	})
}

// checkMembership returns an error that says what is missing from a status.
func (c *Cluster) checkMembership(s *pb.ClusterStatusResponse) error {
	if c.NodeOf(s.GetLeader()) == nil {
		return errNoLeader
	}
	if len(s.GetMembers()) != len(c.Nodes) {
		return fmt.Errorf("%w: %d members, want %d: %v", errDisagree, len(s.GetMembers()), len(c.Nodes), s.GetMembers())
	}
	for _, m := range s.GetMembers() {
		if m.GetRole() != pb.ClusterMember_ROLE_VOTER || c.NodeOf(m.GetId()) == nil {
			return fmt.Errorf("%w: member %v", errDisagree, m)
		}
		if state := m.GetState(); state != pb.ClusterMember_STATE_LEADER && state != pb.ClusterMember_STATE_FOLLOWER {
			return fmt.Errorf("%w: member %v", errDisagree, m)
		}
	}
	return nil
}

// AwaitSameDigest waits until all nodes are at one revision, and compares their digests there. No client may write
// meanwhile.
func (c *Cluster) AwaitSameDigest(ctx context.Context) error {
	return await(ctx, "all nodes are at one revision", func(ctx context.Context) (bool, error) {
		var first *pb.ClusterDigestResponse
		for i, node := range c.Nodes {
			d, err := c.Digest(ctx, node)
			if err != nil {
				return false, err
			}
			if i == 0 {
				first = d
			}
			if d.GetRevision() != first.GetRevision() {
				return false, fmt.Errorf("%w: revisions %d and %d", errDisagree, first.GetRevision(), d.GetRevision())
			}
			if d.GetDigest() != first.GetDigest() || d.GetDigest() == "" {
				return false, &final{fmt.Errorf("%w: %v and %v", errDigests, first, d)}
			}
		}
		return true, nil
	})
}
