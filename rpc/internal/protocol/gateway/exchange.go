package gateway

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

const (
	jsonType     = "application/json"
	protobufType = "application/x-protobuf"
	// timeoutHeader sets the deadline of a call, as a Go duration.
	timeoutHeader = "memory-graph-timeout"
	// eagerBodyBytes is the size up to which a body is read before its caller is authenticated, so that the audit record
	// of a refusal names what was asked for.
	eagerBodyBytes = 4 << 10
)

// An exchange is one HTTP request and its reply.
type exchange struct {
	gateway *Gateway
	w       http.ResponseWriter
	r       *http.Request
	control *http.ResponseController
	// jsonRPC is set if errors are sent as JSON-RPC responses.
	jsonRPC bool
	// route and variables are set once the request has matched, and ticket once it is admitted.
	route     *route
	variables []variable
	ticket    *admission.Ticket
	// consumed is true once the body has been read to its end, and aborted once a read has been interrupted.
	consumed, aborted atomic.Bool
	// undecoded has the errors of the calls of a batch that did not decode, by their index.
	undecoded map[int]error
}

// serve admits a call and runs it. It returns an error only if it has sent no reply.
func (x *exchange) serve(m method) error {
	cfg := &x.gateway.cfg
	ctx := metadata.NewIncomingContext(x.r.Context(), requestMetadata(x.r.Header))
	if text := x.r.Header.Get(timeoutHeader); text != "" {
		timeout, err := time.ParseDuration(text)
		if err != nil || timeout <= 0 {
			return graph.Invalidf(timeoutHeader, "%.40q is not a positive duration such as 500ms or 2m", text)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	ctx, ticket, err := cfg.Admission.Admit(ctx, m.stream != nil)
	if err != nil {
		return cfg.Chain.Refuse(x.route.fullMethod, err)
	}
	defer ticket.End()
	x.ticket = ticket
	if cfg.Tracing != nil {
		ctx = cfg.Tracing.TagRPC(ctx, &stats.RPCTagInfo{FullMethodName: x.route.fullMethod})
		begin := time.Now()
		defer func() { cfg.Tracing.HandleRPC(ctx, &stats.End{BeginTime: begin, EndTime: time.Now(), Error: err}) }()
	}
	if m.stream != nil {
		err = x.serveStream(ctx, m)
	} else {
		err = x.serveUnary(ctx, m)
	}
	return nil
}

// requestMetadata returns the headers that have a meaning as gRPC metadata.
func requestMetadata(h http.Header) metadata.MD {
	md := metadata.MD{}
	for name, values := range h {
		switch name = strings.ToLower(name); name {
		case "authorization", "idempotency-key", "traceparent", "tracestate", "user-agent":
			md[name] = values
		default:
			if strings.HasPrefix(name, "memory-graph-") {
				md[name] = values
			}
		}
	}
	return md
}

// serveUnary runs a unary call, sends its reply, and returns its status.
func (x *exchange) serveUnary(ctx context.Context, m method) error {
	deadline, _ := ctx.Deadline() // Admit has set one
	// The server's write timeout would end a long call; send sets another.
	_ = x.control.SetWriteDeadline(time.Time{})
	decode := func(req any) error {
		receive := sync.OnceValue(func() error { return x.receive(req.(proto.Message), deadline) })
		x.ticket.DecodeWith(receive)
		if 0 <= x.r.ContentLength && x.r.ContentLength <= eagerBodyBytes && x.r.Header.Get("Content-Encoding") == "" {
			_ = receive() // the chain gets the error when it asks for the request
		}
		return nil
	}
	intercept := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		reply, header, err := x.gateway.cfg.Chain.Unary(ctx, x.route.fullMethod, req, handler)
		x.setHeaders(header)
		return reply, err
	}
	reply, err := m.unary(m.service, ctx, decode, intercept)
	if err != nil {
		x.fail(err)
		return err
	}
	x.explainUndecoded(reply)
	return x.reply(reply.(proto.Message))
}

func (x *exchange) setHeaders(md metadata.MD) {
	for name, values := range md {
		x.w.Header()[http.CanonicalHeaderKey(name)] = values
	}
}

// reply sends the one reply of a call that succeeded.
func (x *exchange) reply(m proto.Message) error {
	contentType, body, err := x.encode(m)
	if err != nil {
		x.fail(x.gateway.cfg.Chain.Status(err))
		return err
	}
	x.ticket.Hold(len(body))
	x.send(http.StatusOK, contentType, body)
	return nil
}

func (x *exchange) isOTLP() bool { return x.route != nil && x.route.decodeOTLP != nil }

func (x *exchange) encode(m proto.Message) (contentType string, body []byte, err error) {
	switch {
	case !x.isOTLP():
		body, err = encodeJSON(m)
		return jsonType, append(body, '\n'), err
	case x.mediaType() == protobufType:
		body, err = proto.Marshal(m)
		return protobufType, body, err
	default:
		body, err = protojson.Marshal(m)
		return jsonType, body, err
	}
}

// encodeJSON encodes a reply on one line. It keeps zero values, so that `false`, 0 and empty lists need no special case in a
// client.
func encodeJSON(m proto.Message) ([]byte, error) {
	return protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
}

// send writes a complete reply. A write fails only if the client is gone or too slow, and net/http then closes the connection.
func (x *exchange) send(code int, contentType string, body []byte) {
	h := x.w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	if x.r.ProtoMajor == 1 && (x.hasUnreadBody() || x.aborted.Load()) {
		h.Set("Connection", "close") // otherwise net/http waits for the rest of the body before it sends the reply
	}
	_ = x.control.SetWriteDeadline(time.Now().Add(x.gateway.cfg.Admission.WriteTimeout(len(body))))
	x.w.WriteHeader(code)
	_, _ = x.w.Write(body)
}
