package keys

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

func TestInvalidKeyRequests(t *testing.T) {
	t.Parallel()
	g := graphtest.New(t)
	s := &Service{Engine: g.Engine}
	now := g.Now
	for _, c := range []struct {
		field string
		req   *pb.CreateKeyRequest
	}{
		{"role", &pb.CreateKeyRequest{}},
		{"role", &pb.CreateKeyRequest{Role: "none"}},
		{"description", &pb.CreateKeyRequest{Role: "reader", Description: strings.Repeat("x", maxKeyDescriptionBytes+1)}},
		{"description", &pb.CreateKeyRequest{Role: "reader", Description: "a\nb"}},
		{"expires_at", &pb.CreateKeyRequest{Role: "reader", ExpiresAt: timestamppb.New(now)}},
		{"expires_at", &pb.CreateKeyRequest{Role: "reader", ExpiresAt: timestamppb.New(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))}},
		{"expires_at", &pb.CreateKeyRequest{Role: "reader", ExpiresAt: &timestamppb.Timestamp{Seconds: now.Unix() + 60, Nanos: -1}}},
	} {
		_, err := s.Create(g.As(auth.Operator), c.req)
		graphtest.WantRefusal(t, err, graph.Invalid, "", c.field)
	}
}

func TestKeyLimitDropsDeadKeysFirst(t *testing.T) {
	t.Parallel()
	g := graphtest.New(t)
	s := &Service{Engine: g.Engine}
	ctx, req := g.As(auth.Operator), &pb.CreateKeyRequest{Role: "reader"}
	var made []*pb.CreateKeyResponse
	var err error
	for err == nil && len(made) < 1000 {
		var key *pb.CreateKeyResponse
		if key, err = s.Create(ctx, req); err == nil {
			made = append(made, key)
		}
	}
	if len(made) != 500 || graphtest.Refusal(err).Reason != "API_KEYS" {
		t.Fatalf("after %d keys: %v", len(made), err)
	}
	txntest.Must(s.Revoke(ctx, &pb.RevokeKeyRequest{Id: made[7].Id}))(t)
	txntest.Must(s.Create(ctx, req))(t)
	cache := &Cache{Store: g.Machine.Store()}
	if row := txntest.Must(cache.Key(made[7].Id))(t); row != nil {
		t.Errorf("the revoked key was kept: %v", row)
	}
	if txntest.Must(cache.Key(made[0].Id))(t) == nil {
		t.Error("an active key was dropped")
	}
}
