package rpc

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/probe"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// newChain lists the stages that every call passes, unary or streaming, whatever protocol it arrived by. A call goes
// down the list and its result comes back up, so a stage sees the errors of all stages below it. Stages above "status"
// see them as gRPC statuses, the others as Go errors.
func (s *Server) newChain() chain {
	return chain{
		{"metrics", s.recordMetrics},
		{"refusals", s.auditRefusals},
		{"senders", s.countRefusals},
		{"status", s.mapErrors},
		{"recover", s.recoverPanics},
		{"admission", s.admit},
		{"identity", s.identify},
		{"headers", s.setReplyHeaders},
		{"metadata", parseMetadata},
		{"work", s.scheduleWork},
		{"messages", accountMessages},
		{"export", s.finishExport},
		{"availability", s.checkAvailability},
		{"level", s.awaitServingLevel},
		{"revocation", s.checkRevocation},
		{"tenant", s.enterTenant},
		{"audit", s.auditCall},
		{"snapshot", leaseSnapshot},
		{"redirect", s.redirectToLeader},
		{"handler", s.runHandler},
	}
}

// A stage is one step of the request chain. It refuses the call by returning an error, or continues with next.run.
type stage struct {
	name string
	run  func(ctx context.Context, c *call, next chain) error
}

// A chain is the stages that a call has yet to pass. Running it allocates nothing.
type chain []stage

func (ch chain) run(ctx context.Context, c *call) error { return ch[0].run(ctx, c, ch[1:]) }

// serveUnary is the entry to the chain for a unary call. It needs no gRPC transport: ctx carries the request metadata
// (metadata.NewIncomingContext) and the caller's address (peer.NewContext) if there are any. The error is a gRPC
// status. The headers accompany errors too, and are nil only if the call was not admitted.
func (s *Server) serveUnary(ctx context.Context, fullMethod string, req any, handler grpc.UnaryHandler) (reply any, header metadata.MD, err error) {
	return s.runUnary(ctx, newCall(fullMethod), req, handler)
}

func (s *Server) runUnary(ctx context.Context, c *call, req any, handler grpc.UnaryHandler) (reply any, header metadata.MD, err error) {
	c.unary = unaryCall{request: req, handler: handler}
	if err := s.chain.run(txn.WithCall(ctx, &c.Call), c); err != nil {
		return nil, c.unary.header, err
	}
	return c.unary.reply, c.unary.header, nil
}

// serveStream is the entry to the chain for a streaming call, and gRPC's stream interceptor. Any protocol can implement
// grpc.ServerStream. Its SendMsg gets a protobuf message, which may be an admission.Shared, or an admission.Encoded. Its
// SendMsg and RecvMsg must return once serveStream has, because Shutdown waits for the handler. The error is a gRPC status.
func (s *Server) serveStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	c := newCall(info.FullMethod)
	c.stream = &serverStream{ServerStream: stream, server: s, call: c, service: service, handler: handler}
	return s.chain.run(txn.WithCall(stream.Context(), &c.Call), c)
}

// interceptUnary is gRPC's unary interceptor.
func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	c := newCall(info.FullMethod)
	c.EncodesReply = true
	reply, header, err := s.runUnary(ctx, c, req, handler)
	if err := grpc.SetHeader(ctx, header); err != nil {
		s.logger.Debug("reply headers not sent", "method", shortName(info.FullMethod), "error", err)
	}
	return reply, err
}

// refuseGRPC returns the status of a gRPC call that was refused when its headers arrived. No interceptor sees such a
// call, so it passes the stages above "admission" here, on the goroutine that reads the connection: those stages must
// not block.
func (s *Server) refuseGRPC(fullMethod string, refusal error) error {
	return s.refuseAt(context.Background(), "admission", newCall(fullMethod), refusal)
}

// refuseAt runs a call through the stages above the named one, as if that had returned refusal.
func (s *Server) refuseAt(ctx context.Context, name string, c *call, refusal error) error {
	at := slices.IndexFunc(s.chain, func(st stage) bool { return st.name == name })
	refuse := stage{name, func(context.Context, *call, chain) error { return refusal }}
	return append(s.chain[:at:at], refuse).run(txn.WithCall(ctx, &c.Call), c)
}

// recordMetrics counts the calls of this product's services. Health checks and reflection are not load.
func (s *Server) recordMetrics(ctx context.Context, c *call, next chain) error {
	if !isLoad(c.fullMethod) {
		return next.run(ctx, c)
	}
	if c.stream != nil {
		s.metrics.Streams(1)
		defer s.metrics.Streams(-1)
	}
	start := time.Now()
	err := next.run(ctx, c)
	code := codeName(err)
	took := time.Since(start)
	traceID := tracing.SampledTraceID(ctx)
	s.metrics.FinishedInTrace(c.Method, code, took, traceID)
	if traceID != "" { // without the error's text, which may quote the request
		s.logger.Debug("traced call finished", "method", c.Method, "status", code, "duration", took.String(), "trace_id", traceID)
	}
	return err
}

// mapErrors turns an error into a gRPC status, by the table in status.go.
func (s *Server) mapErrors(ctx context.Context, c *call, next chain) error {
	err := c.Outcome(txn.WithCancelCause(ctx, next.run(ctx, c)))
	st, corrupt := toStatus(err)
	if corrupt {
		s.logger.Error("cannot read the store", "method", c.Method, "error", err)
		return cmp.Or(failoverStatus(s.log), st)
	}
	return st
}

// failoverStatus returns the status that sends a client to another node, if this one has taken its store out of service.
// The data is not lost then. The outcome of a write stays indeterminate.
func failoverStatus(log Log) error {
	refusal, ok := errors.AsType[*LogError](log.Ready())
	if !ok || refusal.Kind != Quarantined {
		return nil
	}
	st, _ := toStatus(&LogError{Kind: Quarantined, Err: refusal.Err})
	return st
}

// recoverPanics turns a panic of a later stage, or of a unary handler, into an error.
func (s *Server) recoverPanics(ctx context.Context, c *call, next chain) (err error) {
	defer s.panicToError(c, &err)
	return next.run(ctx, c)
}

// panicToError recovers from a panic and stores an error in err. It logs the stack, also that of a panic in a goroutine
// whose error the handler has returned. It must be deferred directly.
func (s *Server) panicToError(c *call, err *error) {
	if p := recover(); p != nil {
		*err = panics.From(p)
	}
	if errors.Is(*err, panics.ErrPanic) {
		panics.Log(s.logger.With("method", c.Method), *err)
	}
}

// admit enforces the limit on calls in flight and gives a unary call its deadline. A transport that has admitted the
// call before reading it, as gRPC does, has left the ticket in ctx and ends it after writing the reply. Any other call
// is admitted here, and counts until it returns.
func (s *Server) admit(ctx context.Context, c *call, next chain) (err error) {
	c.Ticket = admission.Claim(ctx)
	if c.Ticket == nil {
		ctx, _, err = s.admission.Admit(ctx, c.stream != nil)
		if err != nil {
			return err
		}
		c.Ticket = admission.Claim(ctx)
		defer c.Ticket.End()
	}
	return next.run(ctx, c)
}

// setReplyHeaders gives every reply its headers, also an error or a panic. A stream that has sent a message has sent
// its headers already.
func (s *Server) setReplyHeaders(ctx context.Context, c *call, next chain) error {
	defer func() {
		if c.stream == nil {
			c.unary.header = s.replyHeaders(c)
		} else if !c.stream.headersSent.Load() {
			if err := c.stream.SetHeader(s.replyHeaders(c)); err != nil {
				s.logger.Debug("reply headers not sent", "method", c.Method, "error", err)
			}
		}
	}()
	return next.run(ctx, c)
}

// replyHeaders returns the revision and the lineage (the cluster's epoch). A call that read and wrote nothing reports
// the current revision of this node.
func (s *Server) replyHeaders(c *call) metadata.MD {
	sys := s.machine.Store().System()
	revision := graph.Revision(c.Revision.Load())
	if revision == 0 {
		revision = fsm.Revision(sys)
	}
	return metadata.MD{headerRevision: {formatRevision(revision)}, headerLineage: {txn.FormatLineage(sys.Lineage)}}
}

func formatRevision(r graph.Revision) string { return strconv.FormatUint(uint64(r), 10) }

// parseMetadata reads the idempotency key, the consistency level and the other options of a call.
func parseMetadata(ctx context.Context, c *call, next chain) error {
	md := c.Ticket.Header
	if md == nil {
		md, _ = metadata.FromIncomingContext(ctx) // a copy
	}
	readers := []func(metadata.MD) error{c.readKey, c.readConsistency, c.readMinRevision, c.readCascade, c.readRefuseErased, c.readFailover}
	for _, read := range readers {
		if err := read(md); err != nil {
			return err
		}
	}
	return next.run(ctx, c)
}

// accountMessages charges the request and the reply of a unary call to the memory budget, and refuses a request that
// did not decode. A stream does the same for each message, in [serverStream].
func accountMessages(ctx context.Context, c *call, next chain) (err error) {
	if c.stream != nil {
		return next.run(ctx, c)
	}
	if err := c.Ticket.Received(c.unary.request); err != nil {
		return err
	}
	if err := c.Ticket.AwaitTurnFor(c.unary.request); err != nil {
		return err
	}
	if err := next.run(ctx, c); err != nil {
		return err
	}
	c.unary.reply, err = c.Ticket.Reply(ctx, c.unary.reply, c.isRead())
	return err
}

// checkAvailability refuses a call that this node cannot serve, and ends a stream when that becomes true later: the
// node is fenced, has lost contact with the leader, or shuts down.
func (s *Server) checkAvailability(ctx context.Context, c *call, next chain) error {
	if c.stream == nil {
		if err := cmp.Or(s.fenced(c.fullMethod), ctx.Err()); err != nil {
			return err
		}
		return next.run(ctx, c)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c.stream.cancel = cancel
	if !c.holdsSnapshot() { // those that do are finite, and their clients cannot resume on another node
		defer context.AfterFunc(s.stop, func() { cancel(txn.ErrStopping) })()
	}
	if s.cfg.Serving != nil && needsState(c.fullMethod) {
		defer context.AfterFunc(s.cfg.Serving(), func() { cancel(cmp.Or(s.fenced(c.fullMethod), txn.ErrStopping)) })()
	}
	if s.cfg.HasLeaderContact != nil && isSubscription(c.fullMethod) && c.Consistency != txn.Local {
		contact := s.cfg.HasLeaderContact()
		defer context.AfterFunc(contact, func() { cancel(cmp.Or(s.fenced(c.fullMethod), errNoLeaderContact)) })()
		if contact.Err() != nil {
			return cmp.Or(s.fenced(c.fullMethod), errNoLeaderContact) // a removed node has no leader either
		}
	}
	if err := s.fenced(c.fullMethod); err != nil {
		return err
	}
	return txn.WithCancelCause(ctx, next.run(ctx, c))
}

// fenced returns an error if the method needs the state of this node and the node is quarantined or removed.
func (s *Server) fenced(fullMethod string) error {
	if s.cfg.Serving == nil || s.cfg.Serving().Err() == nil || !needsState(fullMethod) {
		return nil
	}
	return s.cfg.Fenced()
}

// awaitServingLevel holds or refuses a call for data while the cluster is below fsm.ServingLevel.
func (s *Server) awaitServingLevel(ctx context.Context, c *call, next chain) error {
	if err := s.engine.AwaitServingLevel(ctx); err != nil {
		return err
	}
	return next.run(ctx, c)
}

// errNoLeaderContact ends subscriptions that could stay silent forever, so that their clients move to another node.
var errNoLeaderContact error = &LogError{
	Kind: NoLeader, NotProposed: true, Err: errors.New("no leader: this node cannot deliver events; try another node"),
}

// leaseSnapshot bounds the streams that hold a store snapshot, and ends one whose reader is too slow.
func leaseSnapshot(ctx context.Context, c *call, next chain) (err error) {
	st := c.stream
	if st == nil || !c.holdsSnapshot() {
		return next.run(ctx, c)
	}
	st.lease, err = c.Ticket.LeaseSnapshot(func() { st.cancel(errStalled) })
	if err != nil {
		return err
	}
	defer st.lease.Release()
	err = next.run(ctx, c)
	if c.Cursor != nil && errors.Is(err, errStalled) {
		return c.Cursor.WithResumeToken(err)
	}
	return err
}

// runHandler is the last stage.
func (s *Server) runHandler(ctx context.Context, c *call, _ chain) (err error) {
	if c.stream != nil {
		return c.stream.runHandler(ctx)
	}
	c.unary.reply, err = c.unary.handler(ctx, c.unary.request)
	if err != nil {
		return s.archives.ExplainMissing(c.Tenant, err)
	}
	c.unary.reply, err = withoutDigests(c.unary.reply)
	return err
}

// withoutDigests returns a reply without its subject digests. It decodes a stored node only if it has any.
func withoutDigests(message any) (any, error) {
	encoded, ok := message.(admission.Encoded)
	if ok && subject.HasDigests(encoded) {
		n := &pb.Node{}
		if err := proto.Unmarshal(encoded, n); err != nil {
			return nil, err
		}
		message = n
	}
	subject.RemoveDigests(message)
	return message, nil
}

// intercept, which only tests call, adds a stage once, after the named one or else before the handler.
func (s *Server) intercept(name, after string, run probe.Stage) {
	at := len(s.chain) - 1
	for i, st := range s.chain {
		switch st.name {
		case name:
			return
		case after:
			at = i + 1
		}
	}
	s.chain = slices.Insert(s.chain, at, stage{name, func(ctx context.Context, c *call, next chain) error {
		return run(ctx, &c.Call, func() error { return next.run(ctx, c) })
	}})
}
