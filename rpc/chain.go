package rpc

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/admission"
)

// ownServices begins the names of the calls that metrics count: health checks and reflection are not load.
const ownServices = "/llm.memory.graph.v1."

// unary is what is the same for all unary calls.
func (s *Server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	start := time.Now()
	c, err := newCall(ctx, info.FullMethod)
	var reply any
	if err == nil {
		ctx = context.WithValue(ctx, callKey{}, c)
		reply, err = s.serve(ctx, req, info.FullMethod, handler)
	}
	if err == nil {
		reply, err = c.ticket.Reply(ctx, reply, c.reads())
	}
	err = s.answer(ctx, c, err)
	s.finished(info.FullMethod, c, err, start)
	if header := grpc.SetHeader(ctx, s.headers(c)); header != nil {
		s.logger.Debug("reply headers not sent", "method", c.method, "error", header)
	}
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// serve runs a handler unless its request did not decode or its time is up. A panic becomes an error.
func (s *Server) serve(ctx context.Context, req any, method string, handler grpc.UnaryHandler) (reply any, err error) {
	if err := callOf(ctx).ticket.Received(req); err != nil {
		return nil, err
	}
	if err := s.unfit(method); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	defer s.recovered(callOf(ctx), &err)
	return handler(ctx, req)
}

// recovered turns a panic into an error and logs where it came from. For use in defer.
func (s *Server) recovered(c *call, err *error) {
	if p := recover(); p != nil {
		s.logger.Error("panic in a call", "method", c.method, "panic", p, "stack", string(debug.Stack()))
		*err = fmt.Errorf("%s: %w: %v", c.method, errPanic, p)
	}
}

// unfit says why this node cannot answer a call that needs its state; nil as long as it can.
func (s *Server) unfit(method string) error {
	if s.cfg.Fit == nil || s.cfg.Fit().Err() == nil || !needsState(method) {
		return nil
	}
	return s.cfg.Unfit()
}

// needsState reports a call that reads the graph or writes to it. Others tell how the node and the cluster are.
func needsState(method string) bool {
	return strings.HasPrefix(method, ownServices) && method != graphgrpc.MemoryGraphService_Health_FullMethodName &&
		!strings.HasPrefix(method, "/"+graphgrpc.ClusterService_ServiceDesc.ServiceName+"/")
}

// errOutOfTouch ends streams that would tell nothing, maybe for ever: their clients find a node that does.
var errOutOfTouch error = &LogError{Kind: NoLeader, NotProposed: true, Err: errors.New("this node finds no leader, and so hears no news")}

// awaitsNews reports a stream that tells what happens, for as long as its caller wants.
func awaitsNews(method string) bool {
	switch method {
	case graphgrpc.MemoryGraphService_StreamEvents_FullMethodName, graphgrpc.MemoryGraphService_SubscribeToSession_FullMethodName, graphgrpc.BackupService_Follow_FullMethodName:
		return true
	}
	return false
}

// answer is the error as the caller gets it.
func (s *Server) answer(ctx context.Context, c *call, err error) error {
	st, damaged := asStatus(ended(ctx, err))
	if damaged {
		s.logger.Error("the store cannot be read", "method", c.method, "error", err)
	}
	return st
}

// ended replaces the error of a context by why it ended; what became of a proposal stays what it was.
func ended(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	if !errors.Is(err, context.Canceled) || ctx.Err() == nil || errors.Is(cause, context.Canceled) {
		return err
	}
	var before, now *LogError
	if errors.As(err, &before) && errors.As(cause, &now) {
		return &LogError{Kind: now.Kind, NotProposed: before.NotProposed, Err: now.Err}
	}
	return cause
}

func (s *Server) finished(fullMethod string, c *call, err error, start time.Time) {
	if strings.HasPrefix(fullMethod, ownServices) {
		s.metrics.Finished(c.method, codeName(err), time.Since(start))
	}
}

// headers are those of every reply. A reply that read nothing tells the revision of this node.
func (s *Server) headers(c *call) metadata.MD {
	sys := s.machine.Store().System()
	revision := graph.Revision(c.revision.Load())
	if revision == 0 {
		revision = fsm.Revision(sys)
	}
	return metadata.MD{headerRevision: {formatRevision(revision)}, headerLineage: {formatLineage(sys.Lineage)}}
}

func formatRevision(r graph.Revision) string { return strconv.FormatUint(uint64(r), 10) }

func formatLineage(l uint32) string { return hex.EncodeToString(binary.BigEndian.AppendUint32(nil, l)) }

// stream is what is the same for all streaming calls.
func (s *Server) stream(srv any, inner grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	start := time.Now()
	ctx, cancel := context.WithCancelCause(inner.Context())
	defer cancel(nil)
	c, err := newCall(ctx, info.FullMethod)
	if !c.holdsSnapshot() { // those that do end by themselves, and their clients cannot go on elsewhere
		defer context.AfterFunc(s.stop, func() { cancel(errStopping) })()
	}
	if s.cfg.Fit != nil && needsState(info.FullMethod) {
		defer context.AfterFunc(s.cfg.Fit(), func() { cancel(cmp.Or(s.unfit(info.FullMethod), errStopping)) })()
	}
	if s.cfg.InTouch != nil && awaitsNews(info.FullMethod) && c.consistency != local {
		touch := s.cfg.InTouch()
		defer context.AfterFunc(touch, func() { cancel(errOutOfTouch) })()
		if err == nil && touch.Err() != nil {
			err = errOutOfTouch
		}
	}
	if err == nil {
		err = s.unfit(info.FullMethod)
	}
	ctx = context.WithValue(ctx, callKey{}, c)
	st := &serverStream{ServerStream: inner, ctx: ctx, server: s, call: c, cancel: cancel}
	own := strings.HasPrefix(info.FullMethod, ownServices)
	if own {
		s.metrics.Streams(1)
		defer s.metrics.Streams(-1)
	}
	if err == nil && c.holdsSnapshot() {
		if st.lease, err = c.ticket.LeaseSnapshot(func() { cancel(errStalled) }); err == nil {
			defer st.lease.Release()
		}
	}
	if err == nil {
		err = s.run(st, srv, handler)
	}
	if c.progress != nil && errors.Is(err, errStalled) {
		err = c.progress.cutOff(err)
	}
	err = s.answer(ctx, c, err)
	s.finished(info.FullMethod, c, err, start)
	if !st.opened.Load() {
		if header := inner.SetHeader(s.headers(c)); header != nil {
			s.logger.Debug("reply headers not sent", "method", c.method, "error", header)
		}
	}
	return err
}

// lastWords is how long a handler may take to end once its stream has: to say where an import stands, or a health watch
// that it ends.
const lastWords = time.Second

// run runs the handler of a stream. One that waits for its peer, to send or to read, is left behind when the stream ends:
// it returns once gRPC has closed the stream, and Shutdown waits for it.
func (s *Server) run(st *serverStream, srv any, handler grpc.StreamHandler) error {
	done := make(chan error, 1)
	s.streams.Add(1)
	go func() {
		defer s.streams.Done()
		var err error
		defer func() { done <- err }()
		defer st.call.ticket.Close()
		defer s.recovered(st.call, &err)
		err = handler(srv, st)
	}()
	select {
	case err := <-done:
		return err
	case <-st.ctx.Done():
	}
	patience := time.NewTimer(lastWords)
	defer patience.Stop()
	select {
	case err := <-done:
		return err
	case <-patience.C:
		return context.Cause(st.ctx)
	}
}

// serverStream sends the headers of every reply with the first message, checks what it receives, and ends with the server.
type serverStream struct {
	grpc.ServerStream
	ctx    context.Context
	server *Server
	call   *call
	cancel context.CancelCauseFunc
	opened atomic.Bool
	// received says that the first message has come; one goroutine receives.
	received bool
	// lease is set for a stream that holds a store snapshot. It ends the stream if the reader is too slow.
	lease *admission.SnapshotLease
}

func (st *serverStream) Context() context.Context { return st.ctx }

// open sends the headers, with more than those of every reply.
func (st *serverStream) open(more metadata.MD) error {
	if !st.opened.CompareAndSwap(false, true) {
		return nil
	}
	return st.ServerStream.SendHeader(metadata.Join(st.server.headers(st.call), more))
}

// SendMsg gives up on a reader that holds a snapshot and is too slow.
func (st *serverStream) SendMsg(m any) error {
	if err := st.open(nil); err != nil {
		return err
	}
	if st.lease == nil {
		return st.ServerStream.SendMsg(m)
	}
	return st.lease.Send(st.ServerStream, m)
}

// errNoRequest ends a stream that was opened and not asked anything.
var errNoRequest = fmt.Errorf("the stream was opened, but its first message did not come in time: %w", context.DeadlineExceeded)

// RecvMsg refuses what did not decode. It does not wait longer than the stream lives; m is not to be used after an error.
func (st *serverStream) RecvMsg(m any) error {
	st.call.ticket.Release()
	if !st.received {
		st.received = true
		impatient := time.AfterFunc(st.server.cfg.RequestTimeout, func() { st.cancel(errNoRequest) })
		defer impatient.Stop()
	}
	received := make(chan error, 1)
	st.server.streams.Add(1)
	go func() {
		defer st.server.streams.Done()
		err := st.ServerStream.RecvMsg(m)
		received <- cmp.Or(err, st.call.ticket.Received(m)) // also after an error: it takes over the reserved bytes
	}()
	select {
	case err := <-received:
		return err
	case <-st.ctx.Done():
		return context.Cause(st.ctx)
	}
}
