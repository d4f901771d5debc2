package admission

import (
	"context"
	"runtime"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/tap"
)

// A GRPCServer is a gRPC server whose calls pass a [Controller]. Its unary interceptor must pass each request to
// [Reservation.Received] and each reply to [Ticket.Reply]; its stream interceptor must pass each received message
// to Received.
type GRPCServer struct {
	*grpc.Server
	controller   *Controller
	decompressor decompressor
	refuse       func(method string, err error) error
	// Precheck, if set, is called before the request of a unary call is read, and may block. Its error is a gRPC status,
	// and ends the call unseen by any interceptor. Set it before Serve.
	Precheck func(ctx context.Context, method string) error
	// ReadFailed, if set, gets the status of a unary request that gRPC did not deliver, such as for its size. No interceptor
	// sees that call. Set it before Serve.
	ReadFailed func(ctx context.Context, method string, err error)
	// IsQueued, if set, reports whether the interceptor calls [Ticket.Schedule] for a unary method. Its large requests are
	// then decoded in [Reservation.Received]. Set it before Serve.
	IsQueued func(method string) bool
	// streaming has an entry for each registered method, by full name: whether it is a stream. It is read-only once the
	// server serves.
	streaming map[string]bool
	// busyArrivals counts the calls that arrived while the server was busy.
	busyArrivals atomic.Uint32
}

// streamWorkers is the number of goroutines that are reused for calls; further concurrent calls each get a new one. Growing
// the stack of a new goroutine takes a sixth of the CPU time of a small read.
const streamWorkers = 256

// NewGRPCServer returns a server with the given options and those that enforce the limits. refuse turns the error of a
// call that was not admitted into a gRPC status; no interceptor sees such a call. It runs on the goroutine that reads
// the connection and must not block.
func (c *Controller) NewGRPCServer(refuse func(method string, err error) error, options ...grpc.ServerOption) *GRPCServer {
	s := &GRPCServer{
		controller: c, refuse: refuse, streaming: map[string]bool{},
		decompressor: make(decompressor, runtime.GOMAXPROCS(0)),
	}
	s.Server = grpc.NewServer(append([]grpc.ServerOption{
		grpc.InTapHandle(s.admit),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.ForceServerCodecV2(newCodec(c.budget)),
		//nolint:staticcheck // SA1019: the replacement registers a compressor for every server and client of the process
		grpc.RPCDecompressor(s.decompressor),
		// gRPC has one limit; the codec applies the lower one of most requests. A message above both budgets is refused by
		// its header, because it would never fit.
		grpc.MaxRecvMsgSize(int(min(maxExportBytes, max(c.cfg.RequestBudget, c.cfg.PartialBudget)))),
	}, options...)...)
	return s
}

// admit admits a call when its headers arrive. An interceptor would be too late: gRPC calls it only when a unary
// request is complete, and waits for that without a deadline.
//
// It needs gRPC 1.86 or later. Earlier versions keep the deadline timer of a call that a tap refuses until it fires.
func (s *GRPCServer) admit(ctx context.Context, info *tap.Info) (context.Context, error) {
	if s.shouldYield() {
		runtime.Gosched()
	}
	streaming, known := s.streaming[info.FullMethodName]
	admitted, t, err := s.controller.Admit(ctx, streaming)
	if err != nil {
		if !known {
			// gRPC answers UNIMPLEMENTED without reading the request, and a made-up name must not become a metric label.
			return ctx, nil
		}
		return ctx, s.refuse(info.FullMethodName, err)
	}
	t.viaCodec = true
	t.Header = info.Header
	t.stopEnd = context.AfterFunc(ctx, t.End)
	return admitted, nil
}

// RegisterService registers a service with its unary methods wrapped. Call it before Serve.
func (s *GRPCServer) RegisterService(desc *grpc.ServiceDesc, impl any) {
	wrapped := *desc
	wrapped.Methods = make([]grpc.MethodDesc, len(desc.Methods))
	for i, m := range desc.Methods {
		method := "/" + desc.ServiceName + "/" + m.MethodName
		wrapped.Methods[i] = grpc.MethodDesc{MethodName: m.MethodName, Handler: s.readRequest(method, m.Handler)}
		s.streaming[method] = false
	}
	for _, m := range desc.Streams {
		s.streaming["/"+desc.ServiceName+"/"+m.StreamName] = true
	}
	s.Server.RegisterService(&wrapped, impl)
}

// readRequest reads a unary request if Precheck allows it, and moves the bytes that the codec reserved to the call's
// ticket. An interceptor can do neither: gRPC decodes the request, then waits for the end of the stream, and calls no
// interceptor if that does not come.
func (s *GRPCServer) readRequest(method string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		if s.Precheck != nil {
			if err := s.Precheck(ctx, method); err != nil {
				return nil, err
			}
		}
		t := ticketOf(ctx)
		isQueued := s.IsQueued != nil && s.IsQueued(method)
		outlivesCaller := isQueued && t.stopEnd() // see Ticket.Detach
		defer func() {
			// This saves the goroutine of AfterFunc. gRPC still needs the context, and cancels it after queuing the reply.
			if outlivesCaller || t.stopEnd() {
				t.free()
			}
		}()
		reply, err := handler(srv, ctx, func(v any) error {
			into := v
			if isQueued {
				deferred := &deferredRequest{ticket: t, message: v}
				t.DecodeWith(deferred.decode)
				into = deferred
			}
			err := decode(into)
			if bytes := takeReserved(v); bytes > 0 {
				t.replace(bytes)
			}
			if err != nil && s.ReadFailed != nil {
				s.ReadFailed(ctx, method, err)
			}
			return err
		}, interceptor)
		if err != nil {
			t.Release()
		}
		return reply, err
	}
}
