//test:norace-file

package apitest

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A countingConn counts the bytes that a client has sent.
type countingConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.sent.Add(int64(n))
	return n, err
}

func TestAnUnauthenticatedCallIsRefusedBeforeItsMessageIsRead(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	revoked := operator.caller("acme", "writer")
	if _, err := graphgrpc.NewKeyServiceClient(operator.conn).Revoke(operator.ctx(), &pb.RevokeKeyRequest{Id: revoked.id}); err != nil {
		t.Fatal(err)
	}
	large := &pb.RecordCallRequest{SessionKey: strings.Repeat("x", 16<<20)}
	for key, message := range map[string]string{"": "Missing authorization header", "wrong": "Invalid API key", revoked.key: "Invalid API key"} {
		var sent atomic.Int64
		conn := operator.dial(grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			c, err := operator.lis.DialContext(ctx)
			return countingConn{c, &sent}, err
		}))
		ctx := operator.ctx()
		if key != "" {
			ctx = operator.ctx("authorization", key)
		}
		_, err := graphgrpc.NewCallServiceClient(conn).RecordCall(ctx, large)
		if s := status.Convert(err); s.Code() != codes.Unauthenticated || s.Message() != message || sent.Load() > 1<<20 {
			t.Errorf("key %q: %v, after %d bytes", key, err, sent.Load())
		}
	}
	if err := operator.server.Audit.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	operator.want(&pb.ListAuditRecordsRequest{CredentialId: revoked.id}, "acme RecordCall UNAUTHENTICATED")
}
