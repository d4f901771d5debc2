package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A JSONRPC is a handler of JSON-RPC messages that makes its calls on [Gateway.Conn].
type JSONRPC struct {
	Handler http.Handler
	// Authenticate runs before the body is read. Its error is a gRPC status.
	Authenticate func(context.Context) error
	// MaxBytes bounds a message after decompression.
	MaxBytes int
}

// decodedCopies is how many times a handler is assumed to hold a message in memory.
const decodedCopies = 6

// MountJSONRPC is [Gateway.Mount] with the admission and the body limits of a call. The handler's context has the
// caller's credential, tenant and consistency level as outgoing metadata. It must drop that level for the reads of a write.
func (g *Gateway) MountJSONRPC(path string, h JSONRPC) {
	g.Mount(path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{gateway: g, w: w, r: r, control: http.NewResponseController(w), jsonRPC: true}
		ctx := outgoingContext(r, true)
		if err := h.Authenticate(ctx); err != nil {
			x.fail(err)
		} else if err := x.serveJSONRPC(ctx, h); err != nil {
			x.fail(g.cfg.Chain.Status(err))
		}
	}))
}

// outgoingContext returns the context in which a mounted handler makes calls for the caller of a request.
func outgoingContext(r *http.Request, keepConsistency bool) context.Context {
	md := requestMetadata(r.Header)
	md.Delete("idempotency-key") // the calls of a request cannot share one
	if !keepConsistency {
		md.Delete("memory-graph-consistency") // its writes may depend on fresh reads
	}
	return metadata.NewOutgoingContext(r.Context(), md)
}

// serveJSONRPC returns an error only if it has sent no reply.
func (x *exchange) serveJSONRPC(ctx context.Context, h JSONRPC) error {
	// The handler's calls are admitted separately, so they do not get the context of this ticket.
	_, ticket, err := x.gateway.cfg.Admission.Admit(ctx, false)
	if err != nil {
		return err
	}
	defer ticket.End()
	scanner := &jsonScanner{}
	message, _, err := x.newBodyOf(h.MaxBytes).read(scanner)
	if err != nil {
		return err
	}
	if bytes.HasPrefix(bytes.TrimSpace(message), []byte("[")) {
		return &graph.Error{Kind: graph.Invalid, Message: "JSON-RPC batches are not supported: send one message in each request"}
	}
	if err := ticket.Grow(decodedCopies*len(message) + bytesPerValue*scanner.values); err != nil {
		return err
	}
	_ = x.control.SetReadDeadline(time.Time{}) // the body is read, and a timeout would cancel the request
	r := x.r.WithContext(ctx)
	r.Body = io.NopCloser(bytes.NewReader(message))
	h.Handler.ServeHTTP(x.w, r)
	return nil
}

// jsonRPCError returns the response to a request that was refused before its id was read. Clients show its message, whereas
// they discard a body of any other form.
func jsonRPCError(message string, data json.RawMessage) []byte {
	const serverError = -32000
	body, _ := json.Marshal(map[string]any{ // data is valid JSON
		"jsonrpc": "2.0", "id": nil, "error": map[string]any{"code": serverError, "message": message, "data": data},
	})
	return append(body, '\n')
}
