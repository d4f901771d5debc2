package composite

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// replicas is the workload that polls single nodes for leadership, term and progress, and compares their digests at one
// revision.
type replicas struct {
	incarnations map[string]*incarnation
}

// An incarnation is one process of a node, as far as a client can detect it.
type incarnation struct {
	number int
	// polledAt is when the last poll of the node began.
	polledAt time.Time
}

const (
	// One in digestShare steps compares the digests of all nodes.
	digestShare = 10
	// statusWithin is long, because a node queries all peers for its status and waits for those that do not answer.
	statusWithin = 5 * time.Second
)

func (r *replicas) open(context.Context, *client) error {
	r.incarnations = map[string]*incarnation{}
	return nil
}

func (r *replicas) step(ctx context.Context, c *client) error {
	if c.random.IntN(digestShare) == 0 {
		return r.compare(ctx, c)
	}
	_, err := c.read(ctx, r.statusCall(c.node()))
	return err
}

// compare asks all nodes for their digest at one revision.
func (r *replicas) compare(ctx context.Context, c *client) error {
	revision, err := r.digest(ctx, c, c.node(), &pb.ClusterDigestRequest{Mark: true})
	for _, address := range c.load.config.Addresses() {
		if err != nil || revision == 0 {
			return err
		}
		_, err = r.digest(ctx, c, address, &pb.ClusterDigestRequest{Revision: revision})
	}
	return err
}

// statusCall asks a node for its status twice. A node that leads both times in the same term also led in between.
func (r *replicas) statusCall(address string) call {
	return call{
		What:   history.What{F: check.ReplicaState, Node: address, RPC: "Status"},
		within: statusWithin,
		over: func(ctx context.Context, connection grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			service := graphgrpc.NewClusterServiceClient(connection)
			began := time.Now()
			before, err := service.Status(ctx, &pb.ClusterStatusRequest{})
			if err != nil {
				return nil, err
			}
			now, err := service.Status(ctx, &pb.ClusterStatusRequest{}, o...)
			if err != nil {
				return nil, err
			}
			health, err := graphgrpc.NewMemoryGraphServiceClient(connection).Health(ctx, &emptypb.Empty{})
			if err != nil {
				return nil, err
			}
			answer := named{Node: now.GetAnsweredBy()}
			answer.Revision, answer.Term = now.GetRevision(), now.GetTerm()
			answer.Applied = self(now).GetApplied()
			answer.Leader = before.GetTerm() == now.GetTerm() && leads(before) && leads(now)
			answer.Life = r.incarnation(answer.Node, began, time.Duration(health.GetUptimeSeconds())*time.Second)
			return answer, nil
		},
	}
}

// named is an answer with the node's id. A node whose disk was wiped has a new id at the same address.
type named struct {
	check.ReplicaAnswer
	Node string `json:"-"`
}

func self(s *pb.ClusterStatusResponse) *pb.ClusterMember {
	for _, m := range s.GetMembers() {
		if m.GetId() == s.GetAnsweredBy() {
			return m
		}
	}
	return nil
}

func leads(s *pb.ClusterStatusResponse) bool {
	return self(s).GetState() == pb.ClusterMember_STATE_LEADER
}

// incarnation numbers the processes of a node. A process that has run since before the last poll keeps its number; any
// other may have restarted, and gets a new one.
func (r *replicas) incarnation(node string, began time.Time, uptime time.Duration) int {
	l := r.incarnations[node]
	if l == nil {
		l = &incarnation{}
		r.incarnations[node] = l
	}
	if time.Since(l.polledAt) > uptime {
		l.number++
	}
	l.polledAt = began
	return l.number
}

// digest asks for a digest and returns its revision, 0 when there was no answer.
func (r *replicas) digest(ctx context.Context, c *client, address string, request *pb.ClusterDigestRequest) (revision uint64, err error) {
	_, err = c.read(ctx, call{
		What:   history.What{F: check.ReplicaState, Node: address, RPC: "Digest"},
		within: statusWithin,
		over: func(ctx context.Context, connection grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			d, err := graphgrpc.NewClusterServiceClient(connection).Digest(ctx, request, o...)
			// The node reached that revision through a snapshot, and has no digest for it.
			if status.Code(err) == codes.FailedPrecondition {
				err = status.Error(codes.Unavailable, err.Error())
			}
			revision = d.GetRevision()
			return named{check.ReplicaAnswer{Revision: revision, Digest: d.GetDigest()}, d.GetNodeId()}, err
		},
	})
	return revision, err
}

func (r *replicas) last(ctx context.Context, c *client, _ string) error { return r.compare(ctx, c) }
