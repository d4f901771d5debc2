package nodeapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// encryptionStatusTimeout is how long a member may take to read the headers of its files.
const encryptionStatusTimeout = 10 * time.Second

// EncryptionStatus implements EncryptionService.Status: it asks every member over the peer port.
func (a *Admin) EncryptionStatus(ctx context.Context) (*pb.EncryptionStatusResponse, error) {
	node := a.local.node
	c, err := node.Configuration()
	if err != nil {
		return nil, LogError(err)
	}
	ctx, cancel := context.WithTimeout(ctx, encryptionStatusTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(c.Servers), func(s cluster.Server) bool { return s.NodeID == node.Identity().NodeID })
	members := make([]*pb.MemberEncryption, len(others), len(others)+1)
	var asking panics.Group
	for i, server := range others {
		asking.Go(func() { members[i] = remoteEncryption(ctx, node, server) })
	}
	local := localEncryption(node)
	asking.Wait()
	reply := &pb.EncryptionStatusResponse{Members: append(members, local)}
	slices.SortFunc(reply.Members, func(a, b *pb.MemberEncryption) int { return cmp.Compare(a.NodeId, b.NodeId) })
	for _, m := range reply.Members {
		if m.KeyId != "" {
			reply.KeyIdsInUse = append(append(reply.KeyIdsInUse, m.KeyId), m.OldKeyIds...)
		}
	}
	slices.Sort(reply.KeyIdsInUse)
	reply.KeyIdsInUse = slices.Compact(reply.KeyIdsInUse)
	return reply, nil
}

func remoteEncryption(ctx context.Context, node *cluster.Node, server cluster.Server) *pb.MemberEncryption {
	var reply *pb.EncryptionStatusResponse
	conn, err := node.Connect(server.NodeID, server.Address)
	if err == nil {
		reply, err = graphgrpc.NewEncryptionServiceClient(conn).Status(ctx, &pb.EncryptionStatusRequest{})
	}
	switch {
	case err != nil:
		return &pb.MemberEncryption{NodeId: server.NodeID, Problem: "unreachable: " + status.Convert(err).Message()}
	case len(reply.Members) != 1:
		return &pb.MemberEncryption{NodeId: server.NodeID, Problem: fmt.Sprintf("reported %d members", len(reply.Members))}
	}
	return reply.Members[0]
}

func localEncryption(node *cluster.Node) *pb.MemberEncryption {
	m := &pb.MemberEncryption{NodeId: node.Identity().NodeID}
	s, err := node.Encryption()
	if err != nil {
		m.Problem = err.Error()
		return m
	}
	m.KeyId = s.Active.String()
	old := slices.Clone(s.Needed)
	for id, bytes := range s.Bytes {
		old = append(old, id)
		switch id {
		case keyring.Plaintext:
			m.PlaintextBytes += bytes
		case s.Active:
			m.ActiveKeyBytes += bytes
		default:
			m.OldKeyBytes += bytes
		}
	}
	slices.Sort(old)
	for _, id := range slices.Compact(old) {
		if id != s.Active {
			m.OldKeyIds = append(m.OldKeyIds, id.String())
		}
	}
	switch {
	case len(m.OldKeyIds) > 0:
		m.State = pb.MemberEncryption_STATE_REENCRYPTING
	case s.Active == keyring.Plaintext:
		m.State = pb.MemberEncryption_STATE_PLAINTEXT
	default:
		m.State = pb.MemberEncryption_STATE_ENCRYPTED
	}
	if s.Problem != nil {
		m.Problem = s.Problem.Error()
	}
	return m
}

// RegisterEncryption adds EncryptionService to the peer port. There it reports on this node alone.
func (a *Admin) RegisterEncryption(to grpc.ServiceRegistrar) {
	graphgrpc.RegisterEncryptionServiceServer(to, peerEncryption{admin: a})
}

type peerEncryption struct {
	graphgrpc.UnimplementedEncryptionServiceServer
	admin *Admin
}

func (p peerEncryption) Status(context.Context, *pb.EncryptionStatusRequest) (*pb.EncryptionStatusResponse, error) {
	return &pb.EncryptionStatusResponse{Members: []*pb.MemberEncryption{localEncryption(p.admin.local.node)}}, nil
}
