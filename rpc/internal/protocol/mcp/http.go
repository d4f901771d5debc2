package mcp

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"google.golang.org/grpc"
)

// Path is where a node serves the protocol.
const Path = "/mcp"

// clientKey is the context key of a request's client. The SDK passes nothing else from HTTP to a tool.
type clientKey struct{}

func requestClient(ctx context.Context) *Client { return ctx.Value(clientKey{}).(*Client) }

// NewHandler returns the streamable HTTP transport, without sessions. The caller checks Host and Origin, authenticates,
// bounds the body, and puts the caller's credential into the outgoing metadata of the request's context.
func NewHandler(conn grpc.ClientConnInterface, version string) http.Handler {
	// Resolving the tools' schemas is most of a server's start-up, so it waits for the first request.
	servers := map[toolSets]func() *sdk.Server{}
	for _, sets := range []toolSets{{memory: true}, {investigate: true}, {memory: true, investigate: true}} {
		servers[sets] = sync.OnceValue(func() *sdk.Server { return newServer(version, sets, false, requestClient).Server })
	}
	serverOf := func(r *http.Request) *sdk.Server {
		sets, _ := requestClient(r.Context()).toolSets() // readQuery has checked them
		return servers[sets]()
	}
	transport := sdk.NewStreamableHTTPHandler(serverOf, &sdk.StreamableHTTPOptions{
		Stateless: true, JSONResponse: true, PropagateRequestCancellation: true,
		// The SDK's check would refuse a proxy on the same host, whatever host names the server allows.
		DisableLocalhostProtection: true,
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &Client{Conn: conn, Metadata: map[string]string{}}
		if r.URL.Path != Path && r.URL.Path != Path+"/" {
			refuse(w, http.StatusNotFound, "the MCP endpoint is "+Path)
		} else if err := c.readQuery(r.URL.RawQuery); err != nil {
			refuse(w, http.StatusBadRequest, err.Error())
		} else {
			ctx := context.WithValue(r.Context(), clientKey{}, c)
			if level := r.URL.Query().Get("consistency"); level != "" { // for clients that cannot set a header
				ctx = withConsistency(ctx, level)
			}
			transport.ServeHTTP(w, r.WithContext(ctx))
		}
	})
}

func refuse(w http.ResponseWriter, status int, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(errorResponse(nil, jsonrpc.CodeInvalidRequest, message)) // the client may be gone
}

// errorResponse encodes a JSON-RPC error. A nil id is sent as null.
func errorResponse(id json.RawMessage, code int, message string) []byte {
	body, _ := json.Marshal(map[string]any{ // id is valid JSON
		"jsonrpc": "2.0", "id": id, "error": map[string]any{"code": code, "message": clip(message, 200)},
	})
	return body
}

// readQuery sets the namespace, metadata and tools. It refuses other parameters: a typo would mix two agents' memories.
func (c *Client) readQuery(raw string) error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return fmt.Errorf("query string: %w", err)
	}
	for name, values := range query {
		if key, ok := strings.CutPrefix(name, "metadata."); ok && key != "" && len(values) == 1 {
			c.Metadata[key] = values[0]
		} else if name == "consistency" && len(values) == 1 {
			if !slices.Contains([]string{"linearizable", "bounded", "local"}, values[0]) {
				return fmt.Errorf("consistency %.80q is unknown; use linearizable, bounded or local", values[0])
			}
		} else if name == "tools" {
			c.Tools = strings.Split(strings.Join(values, ","), ",")
		} else if name != "namespace" {
			return fmt.Errorf("the parameter %.80q is unknown or repeated; use tools=SET, consistency=LEVEL, namespace=PATH and metadata.KEY=VALUE", name)
		}
	}
	for element := range strings.FieldsFuncSeq(strings.Join(query["namespace"], "/"), func(r rune) bool { return r == '/' }) {
		c.Namespace = append(c.Namespace, element)
	}
	if _, err := c.toolSets(); err != nil {
		return err
	}
	return c.CheckUser()
}
