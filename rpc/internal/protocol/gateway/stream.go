package gateway

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// errStreamEnded is what a handler gets that outlives its call.
var errStreamEnded = errors.Join(errors.New("the HTTP stream has ended"), context.Canceled)

// A stream is a streaming call as a grpc.ServerStream. The call's handler runs in another goroutine and may outlive the HTTP
// handler, which alone may use the request and the ResponseWriter: serveStream cuts the call's handler off from both.
type stream struct {
	*exchange
	ctx  context.Context
	desc *grpc.StreamDesc
	// ended is set when the chain has returned.
	ended atomic.Bool

	reading sync.Mutex
	body    *body
	// drained is true once the last request has been received.
	drained bool
	// readErr is the error that RecvMsg last returned, unless that was io.EOF.
	readErr error

	out *replyWriter
}

// serveStream runs a streaming call, sends its replies, and returns its status.
func (x *exchange) serveStream(ctx context.Context, m method) error {
	defer x.ticket.Close()
	s := &stream{exchange: x, desc: m.stream, body: x.newBody()}
	defer s.setContext(ctx)()
	s.out = newReplyWriter(x, m.stream.ServerStreams)
	info := &grpc.StreamServerInfo{
		FullMethod: x.route.fullMethod, IsClientStream: m.stream.ClientStreams, IsServerStream: m.stream.ServerStreams,
	}
	err := x.gateway.cfg.Chain.Stream(m.service, s, info, m.stream.Handler)
	s.ended.Store(true)
	interrupt(&s.reading, x.abortRead)
	s.reading.Unlock()
	s.out.finish(err)
	return err
}

// setContext gives the stream a context that ends with parent, but has the error of a failed read as its cause. HTTP/1 cancels
// a request whose read times out, and the call would otherwise report that its caller had cancelled it.
func (s *stream) setContext(parent context.Context) (release func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stop := context.AfterFunc(s.r.Context(), func() {
		s.reading.Lock() // a read in progress fails too
		defer s.reading.Unlock()
		cancel(s.readErr)
	})
	stopTimer := func() {}
	if deadline, ok := parent.Deadline(); ok {
		ctx, stopTimer = context.WithDeadline(ctx, deadline)
	}
	s.ctx = ctx
	return func() { stop(); stopTimer(); cancel(nil) }
}

// interrupt locks mu, and calls unblock for as long as another goroutine holds it. Once is not enough, because the holder
// may be about to set a deadline of its own.
func interrupt(mu *sync.Mutex, unblock func()) {
	for !mu.TryLock() {
		unblock()
		time.Sleep(time.Millisecond)
	}
}

func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) SetHeader(md metadata.MD) error { return s.out.setHeaders(md, false) }

func (s *stream) SendHeader(md metadata.MD) error { return s.out.setHeaders(md, true) }

// SetTrailer does nothing: no method has trailers beside its status.
func (s *stream) SetTrailer(metadata.MD) {}

func (s *stream) SendMsg(m any) error { return s.out.send(m) }

// RecvMsg returns the request of a server stream, or the next JSON object in the body of a client stream.
func (s *stream) RecvMsg(m any) error {
	s.reading.Lock()
	defer s.reading.Unlock()
	err := s.receiveLocked(m.(proto.Message))
	if err != io.EOF {
		s.readErr = err
	}
	return err
}

func (s *stream) receiveLocked(req proto.Message) error {
	switch {
	case s.ended.Load():
		return errStreamEnded
	case s.drained:
		return io.EOF
	}
	s.setReadDeadline(time.Now().Add(s.gateway.cfg.StallTimeout))
	if !s.desc.ClientStreams {
		s.drained = true
		err := s.receiveFrom(s.body, req)
		s.out.noteRequest(req.ProtoReflect())
		return err
	}
	if s.r.URL.RawQuery != "" {
		return invalidField("query string", "is not allowed: this call takes its fields in the messages of the body")
	}
	scanner := &jsonScanner{split: true}
	data, last, err := s.body.read(scanner)
	s.drained = last
	if err != nil {
		return err
	}
	if len(trimJSON(data)) == 0 {
		return io.EOF
	}
	return s.decode(data, scanner, req, nil)
}
