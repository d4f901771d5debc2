// Package senders reports ingestion results for each service and instrumentation.
//
// It sums the counts that the members keep in memory (package tally), and reads the graph for examples and for fields
// missing from calls. It writes nothing. See DESIGN.md.
package senders

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	peergrpc "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// memberTimeout is how long a report waits for another member.
const memberTimeout = 2 * time.Second

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
}

// Peers returns a connection to the peer port of each other member, by node id. It is nil if none could be made.
type Peers = func() (map[string]grpc.ClientConnInterface, error)

// Service implements SenderService.
type Service struct {
	graphgrpc.UnimplementedSenderServiceServer
	Graph  Graph
	Table  *tally.Table
	NodeID string
	// Peers is nil on a server without a cluster.
	Peers Peers
}

// ListSenders returns the senders of the caller's tenant.
func (s *Service) ListSenders(ctx context.Context, _ *pb.ListSendersRequest) (*pb.ListSendersResponse, error) {
	members, err := s.collect(ctx)
	if err != nil {
		return nil, err
	}
	reply, rows := sum(members)
	st, err := s.Graph.BeginRead(ctx) // after the counts, so that it has every call in them
	if err != nil {
		return nil, err
	}
	defer st.Close()
	reply.Senders, err = report(ctx, st, rows.Sorted())
	return reply, err
}

// collect returns the counts of each member, or nil for one that did not answer.
func (s *Service) collect(ctx context.Context) (map[string]*peerpb.SendersReply, error) {
	tenant := txn.TenantOf(ctx)
	members := map[string]*peerpb.SendersReply{s.NodeID: s.Table.Read(tenant)}
	if s.Peers == nil {
		return members, nil
	}
	peers, err := s.Peers()
	if err != nil {
		return nil, fmt.Errorf("list the members: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	var mu sync.Mutex
	var requests panics.Group
	for id, conn := range peers {
		requests.Go(func() {
			var counts *peerpb.SendersReply
			if conn != nil { // the error is not for a tenant: it has the member's address
				counts, _ = peergrpc.NewSenderPeerServiceClient(conn).Senders(ctx, &peerpb.SendersRequest{Tenant: uint32(tenant)})
			}
			mu.Lock()
			defer mu.Unlock()
			members[id] = counts
		})
	}
	requests.Wait()
	return members, nil
}

// sum adds the counts of the members, in the same order on every node. The reply says what they cover.
func sum(members map[string]*peerpb.SendersReply) (*pb.ListSendersResponse, tally.Rows) {
	reply := &pb.ListSendersResponse{}
	rows := tally.Rows{}
	var since int64
	for _, id := range slices.Sorted(maps.Keys(members)) {
		member := &pb.SenderMember{NodeId: id}
		reply.Members = append(reply.Members, member)
		counts := members[id]
		if counts == nil {
			reply.Warnings = append(reply.Warnings, "the counts of member "+id+" are missing: it is unreachable or runs an older release")
			continue
		}
		member.Since = timestamp(counts.Since)
		since = max(since, counts.Since)
		for _, row := range counts.Senders {
			rows.Add(row)
		}
	}
	reply.Since = timestamp(since)
	return reply, rows
}

func timestamp(nanos int64) *timestamppb.Timestamp { return timestamppb.New(time.Unix(0, nanos)) }

// RegisterPeer serves a node's counts to the other members.
func RegisterPeer(to grpc.ServiceRegistrar, table *tally.Table) {
	peergrpc.RegisterSenderPeerServiceServer(to, peerService{table: table})
}

type peerService struct {
	peergrpc.UnimplementedSenderPeerServiceServer
	table *tally.Table
}

func (p peerService) Senders(_ context.Context, req *peerpb.SendersRequest) (*peerpb.SendersReply, error) {
	return p.table.Read(graph.Tenant(req.GetTenant())), nil
}
