package composite

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// replicas are looks at single nodes: who leads, in which term, how far each is, and whether all have the same state at one revision.
type replicas struct {
	lives map[string]*life
}

// life is one process of a node, as far as one can tell from outside.
type life struct {
	number int
	// looked is when the last look at the node began.
	looked time.Time
}

const (
	// digestShare is one in how many looks is at the digests of all nodes.
	digestShare = 10
	// A node that is asked for its state asks all others, and waits for those that do not answer.
	lookWithin = 5 * time.Second
)

func (r *replicas) open(context.Context, *client) error {
	r.lives = map[string]*life{}
	return nil
}

func (r *replicas) step(ctx context.Context, c *client) error {
	if c.random.IntN(digestShare) == 0 {
		return r.compare(ctx, c)
	}
	_, err := c.read(ctx, r.look(c.node()))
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

// look asks a node twice: who says both times that it leads, in the same term, did so in between.
func (r *replicas) look(address string) call {
	return call{
		What:   history.What{F: check.ReplicaState, Node: address, RPC: "Status"},
		within: lookWithin,
		over: func(ctx context.Context, connection grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			service, began := graphgrpc.NewClusterServiceClient(connection), time.Now()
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
			answer.Life = r.life(answer.Node, began, time.Duration(health.GetUptimeSeconds())*time.Second)
			return answer, nil
		},
	}
}

// named is an answer of a node that has told its id: a node whose disk was emptied has another one at the same address.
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

// life numbers the processes of a node. One that runs since before the last look is the one of then; of others nobody knows.
func (r *replicas) life(node string, began time.Time, uptime time.Duration) int {
	l := r.lives[node]
	if l == nil {
		l = &life{}
		r.lives[node] = l
	}
	if time.Since(l.looked) > uptime {
		l.number++
	}
	l.looked = began
	return l.number
}

// digest asks for a digest and returns its revision, 0 when there was no answer.
func (r *replicas) digest(ctx context.Context, c *client, address string, request *pb.ClusterDigestRequest) (revision uint64, err error) {
	_, err = c.read(ctx, call{
		What:   history.What{F: check.ReplicaState, Node: address, RPC: "Digest"},
		within: lookWithin,
		over: func(ctx context.Context, connection grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			d, err := graphgrpc.NewClusterServiceClient(connection).Digest(ctx, request, o...)
			if status.Code(err) == codes.FailedPrecondition { // it has come to that revision by a snapshot, and does not know its digest
				err = status.Error(codes.Unavailable, err.Error())
			}
			revision = d.GetRevision()
			return named{check.ReplicaAnswer{Revision: revision, Digest: d.GetDigest()}, d.GetNodeId()}, err
		},
	})
	return revision, err
}

func (r *replicas) last(ctx context.Context, c *client, _ string) error { return r.compare(ctx, c) }
