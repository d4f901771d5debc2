package conformance

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// dialOptions returns the target's TLS settings and key.
func (target Target) dialOptions() (options []grpc.DialOption) {
	if target.TLS != nil {
		options = append(options, grpc.WithTransportCredentials(credentials.NewTLS(target.TLS)))
	}
	if target.Key != "" {
		options = append(options, grpc.WithPerRPCCredentials(defaultKey(target.Key)))
	}
	return options
}

// A defaultKey is sent with every call that has no credential of its own.
type defaultKey string

func (k defaultKey) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if md, _ := metadata.FromOutgoingContext(ctx); len(md.Get("authorization")) > 0 {
		return nil, nil
	}
	return map[string]string{"authorization": "Bearer " + string(k)}, nil
}

func (defaultKey) RequireTransportSecurity() bool { return false }

// writtenBy returns the credential id that the server stamps on the case's records; an open server stamps none.
func (e *Env) writtenBy(t *testing.T) string {
	t.Helper()
	if e.target.Key == "" {
		return ""
	}
	return must(graphgrpc.NewKeyServiceClient(e.Conn).WhoAmI(t.Context(), &graphpb.WhoAmIRequest{}))(t).GetCredentialId()
}
