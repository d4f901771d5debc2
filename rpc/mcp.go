package rpc

import (
	"context"
	"io"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/mcp"
)

// mountMCP serves the Model Context Protocol through the gateway. Even a message that makes no call needs a credential,
// so that a client learns of a wrong one when it connects.
func (s *Server) mountMCP() {
	conn := s.gateway.Conn()
	s.gateway.MountJSONRPC(mcp.Path, gateway.JSONRPC{
		Handler: mcp.NewHandler(conn, s.cfg.Version), MaxBytes: mcp.MaxRequestBytes,
		Authenticate: func(ctx context.Context) error {
			_, err := graphgrpc.NewKeyServiceClient(conn).WhoAmI(ctx, &pb.WhoAmIRequest{})
			return err
		},
	})
}

// An MCPBridge offers the tools of a node's /mcp endpoint in a client process.
type MCPBridge struct {
	Conn grpc.ClientConnInterface
	// Namespace is the prefix of the agent's memories. It may be empty.
	Namespace []string
	// Metadata is added to the memories that the agent writes, and selects the sessions that it recalls.
	Metadata map[string]string
	// Tools names the sets of tools that the agent gets: memory, investigate or both. Empty means memory.
	Tools []string
}

// CheckUser refuses metadata with an empty user.
func (b *MCPBridge) CheckUser() error { return (*mcp.Client)(b).CheckUser() }

// Serve speaks the stdio transport of the Model Context Protocol until in ends or ctx is done.
func (b *MCPBridge) Serve(ctx context.Context, version string, in io.Reader, out io.Writer) error {
	return (*mcp.Client)(b).Serve(ctx, version, in, out)
}

// Import merges a file of @modelcontextprotocol/server-memory, as UTF-8, into the knowledge graph, and returns a line that
// says what changed. It writes nothing unless the whole file is valid.
func (b *MCPBridge) Import(ctx context.Context, data []byte) (summary string, err error) {
	return (*mcp.Client)(b).Import(ctx, data)
}
