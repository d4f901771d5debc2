package gateway

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// A Request is a request to the API of another product. Its context has the deadline of a call, and the caller's
// credential and tenant as outgoing metadata for [Gateway.Conn].
type Request struct {
	*http.Request
	x        *exchange
	reserved int
}

// A Reply is the reply to a [Request].
type Reply struct {
	Status      int
	ContentType string
	Header      http.Header
	Body        []byte
}

type mountedAPI struct {
	prefix string
	serve  func(*Request) (Reply, error)
}

// MountAPI serves the paths below one that have no route. Requests are admitted like calls, and errors are sent like
// theirs. serve should authenticate the caller before it reads the body.
func (g *Gateway) MountAPI(path string, serve func(*Request) (Reply, error)) {
	g.apis = append(g.apis, mountedAPI{path + "/", serve})
}

// serveAPI returns an error only if it has sent no reply.
func (x *exchange) serveAPI(serve func(*Request) (Reply, error)) error {
	admitted, ticket, err := x.gateway.cfg.Admission.Admit(x.r.Context(), false)
	if err != nil {
		return err
	}
	defer ticket.End()
	x.ticket = ticket
	// The handler's calls are admitted separately, so they get only the deadline of this ticket.
	deadline, _ := admitted.Deadline()
	ctx, cancel := context.WithDeadline(tenancy.WithRequest(outgoingContext(x.r, x.r.Method == http.MethodGet)), deadline)
	defer cancel()
	reply, err := serve(&Request{Request: x.r.WithContext(ctx), x: x})
	if err != nil {
		x.fail(x.statusOf(err).Err())
		return nil
	}
	maps.Copy(x.w.Header(), reply.Header)
	ticket.Hold(len(reply.Body))
	x.send(reply.Status, reply.ContentType, reply.Body)
	return nil
}

func (x *exchange) statusOf(err error) *status.Status {
	if st, ok := status.FromError(err); ok {
		return st
	}
	return status.Convert(x.gateway.cfg.Chain.Status(err))
}

// Explain returns the HTTP status and the message of an error.
func (r *Request) Explain(err error) (code int, message string) {
	st := r.x.statusOf(err)
	return runtime.HTTPStatusFromCode(st.Code()), st.Message()
}

// IsNotFound reports whether a call on [Gateway.Conn] ended with NOT_FOUND.
func IsNotFound(err error) bool {
	return runtime.HTTPStatusFromCode(status.Code(err)) == http.StatusNotFound
}

// IsTimeout reports whether a call on [Gateway.Conn] ended with DEADLINE_EXCEEDED.
func IsTimeout(err error) bool {
	return runtime.HTTPStatusFromCode(status.Code(err)) == http.StatusGatewayTimeout
}

// IsUnavailable reports whether a call on [Gateway.Conn] ended with UNAVAILABLE.
func IsUnavailable(err error) bool {
	return runtime.HTTPStatusFromCode(status.Code(err)) == http.StatusServiceUnavailable
}

// ScheduleBatch makes the read of the body wait for the tenant's turn, which then covers all calls with the returned
// context. The handler must call done.
func (r *Request) ScheduleBatch(tenant string) (_ context.Context, done func()) {
	return r.x.ticket.Schedule(r.Context(), tenant, admission.Batch)
}

// DetachExport returns a context whose calls together are treated like an OTLP export: they continue if the sender
// leaves. The body must have been read, and a repeated request must change nothing. The handler must call done.
func (r *Request) DetachExport(ctx context.Context) (_ context.Context, done func()) {
	return r.x.gateway.cfg.Chain.DetachExport(ctx, r.x.ticket)
}

// ReadJSON returns a body of at most limit bytes after decompression, within the limits on the shape of JSON.
func (r *Request) ReadJSON(limit int) ([]byte, error) {
	scanner := &jsonScanner{}
	message, err := r.read(r.x.newBodyOf(limit), scanner)
	if err != nil {
		return nil, err
	}
	return message, r.Reserve(2*len(message) + bytesPerValue*scanner.values)
}

// ReadBytes returns a body of any media type.
func (r *Request) ReadBytes(limit int) ([]byte, error) {
	b := r.x.newBodyOf(limit)
	b.anyType = true
	return r.read(b, nil)
}

func (r *Request) read(b *body, scanner *jsonScanner) ([]byte, error) {
	message, _, err := b.read(scanner)
	if err != nil {
		return nil, err
	}
	_ = r.x.control.SetReadDeadline(time.Time{}) // the body is read, and a timeout would cancel the request
	if err := r.x.ticket.AwaitTurn(r.Context(), len(message)); err != nil {
		return nil, err
	}
	return message, r.Reserve(len(message))
}

// Reserve charges more bytes to the memory budget until the reply is sent.
func (r *Request) Reserve(bytes int) error {
	r.reserved += bytes
	return r.x.ticket.Grow(r.reserved)
}
