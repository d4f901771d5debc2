package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errRetryTimeout ends a stream that no node accepted in time.
var errRetryTimeout = errors.New("no node accepted the stream before the retry timeout")

// until returns the deadline for finding a node: Config.Patience when reconnecting, otherwise Config.Timeout.
func (s *stream) until() time.Time {
	if s.begun {
		return s.lost.Add(s.client.cfg.Patience)
	}
	return s.lost.Add(s.client.cfg.Timeout)
}

// tryLocked opens the stream on one node and waits for the headers that accept it. On failure it either ends the stream or
// returns, with no current attempt, when the next one is due.
func (s *stream) tryLocked() {
	ctx, cancel := context.WithDeadlineCause(s.ctx, s.until(), errRetryTimeout)
	defer cancel()
	n, err := s.client.pool.pick(ctx, s.call.kind, &s.call.tries, s.client.cfg.FailFast && !s.begun)
	if err != nil {
		s.finishLocked(s.failure(s.call.lastAnswer(), err))
		return
	}
	start := time.Now()
	s.current = &attempt{node: n}
	if err := s.current.open(s); err != nil {
		s.brokenLocked(err)
		return
	}
	header, _ := s.current.Header() // RecvMsg returns the error
	s.seen.note(header, start)
	if s.header == nil || header != nil {
		s.header = header
	}
	if s.call.kind != feeds {
		return // accepted with the first message
	}
	// A rejected stream has no position header, and RecvMsg returns the reason.
	if _, accepted := firstValue(header, headerLastEvent); !accepted {
		return
	}
	if s.begun {
		s.client.cfg.Watch.resumed(shortName(s.call.method), n.dial, s.cursor.after)
	}
	s.cursor.began(header)
	s.beganLocked()
}

// beganLocked records that the current attempt was accepted.
func (s *stream) beganLocked() {
	if s.begun && s.lost.IsZero() {
		return
	}
	n := s.current.node
	n.messagesReceived.Add(1)
	n.pool.updateHealth(n, verdict{node: well})
	s.client.budget.succeeded(s.call.tries.count > 0)
	s.begun = true
	s.lost = time.Time{}
	s.call.tries = tries{}
}

// open asks the node of an attempt for the stream.
func (a *attempt) open(s *stream) error {
	ctx, request := s.ctx, s.request
	if s.cursor != nil {
		request = s.cursor.next()
		if s.begun {
			ctx = atLeast(ctx, s.cursor.revision())
		}
	}
	a.hold(s.call.signalFailover(ctx, a.node), s.call.kind)
	var err error
	a.ClientStream, err = a.node.conn.NewStream(a.held, s.desc, s.call.method, a.with(s.options)...)
	if err == nil {
		err = a.SendMsg(request)
	}
	if errors.Is(err, io.EOF) {
		return a.RecvMsg(nil) // returns the actual error
	}
	if err != nil {
		return err
	}
	return a.CloseSend()
}

// hold creates the attempt's context. The node is released when the attempt or the caller's context ends.
func (a *attempt) hold(ctx context.Context, k kind) {
	held, release := a.node.hold(ctx, k)
	done := sync.OnceFunc(func() {
		release()
		a.node.pool.release(a.node)
	})
	detach := context.AfterFunc(ctx, done)
	a.held = held
	a.release = func() {
		detach()
		done()
	}
}

func (a *attempt) with(options []grpc.CallOption) []grpc.CallOption {
	return append(options[:len(options):len(options)], grpc.Peer(&a.from))
}

// brokenLocked handles a failed attempt: it ends the stream, or waits until the next attempt is due.
func (s *stream) brokenLocked(err error) {
	a := s.current
	s.current = nil
	moved := errors.Is(context.Cause(a.held), errNotServing)
	err = cutOff(s.ctx, a.held, err)
	a.release()
	v := s.classify(a, err)
	s.call.tries.failed(a.node, err, v.after)
	if s.ctx.Err() == nil && !moved {
		a.node.pool.updateHealth(a.node, v)
	}
	switch {
	case s.ctx.Err() != nil:
		s.finishLocked(s.failure(err, context.Cause(s.ctx)))
		return
	case !v.again || s.call.once:
		s.finishLocked(s.failure(err, nil))
		return
	case s.client.cfg.FailFast && !s.begun && s.call.triedAll():
		s.finishLocked(s.failure(err, errors.New("no node can serve the call")))
		return
	}
	if s.lost.IsZero() {
		s.lost = time.Now()
		s.client.cfg.Watch.lost(shortName(s.call.method), a.node.dial, err)
	} else {
		s.client.cfg.Watch.retry(shortName(s.call.method), a.node.dial, err)
	}
	if s.begun && infoOf(status.Convert(err)).GetReason() == reasonNoLeader {
		s.lost = time.Now() // the cluster is reachable and will elect a leader
	}
	if moved {
		return
	}
	ctx, cancel := context.WithDeadlineCause(s.ctx, s.until(), errRetryTimeout)
	defer cancel()
	if e := s.client.pool.rest(ctx, s.call.kind, &s.call.tries, time.Time{}); e != nil {
		s.finishLocked(s.failure(err, e))
	} else if e := s.client.budget.take(ctx); e != nil {
		s.finishLocked(s.failure(err, e))
	}
}

// cutOff returns the error of an attempt: err, or the reason for which this client ended held, the attempt's context.
func cutOff(ctx, held context.Context, err error) error {
	if ctx.Err() != nil || held.Err() == nil {
		return err
	}
	cut := context.Cause(held)
	if errors.Is(cut, ErrClosed) {
		return status.Error(codes.Canceled, cut.Error())
	}
	return status.Error(codes.Unavailable, cut.Error())
}

// classify decides whether the stream can continue after an error.
func (s *stream) classify(a *attempt, err error) verdict {
	v := classify(s.call.kind, false, a.from.Addr != nil, err)
	if s.call.kind == readStreams {
		v.again = v.again && s.delivered == 0
		return v
	}
	if isInterrupted(s.ctx, err) && context.Cause(a.held) != ErrClosed {
		v.again, v.node = true, failing
	}
	// A stream that has begun can resume only from a known position.
	resumable := s.cursor != nil && (s.cursor.known || !s.begun)
	v.again = v.again && resumable
	return v
}

// isInterrupted reports whether a stream was ended by something other than the server or the caller's deadline.
func isInterrupted(ctx context.Context, err error) bool {
	st := status.Convert(err)
	switch st.Code() {
	case codes.DeadlineExceeded:
		deadline, ok := ctx.Deadline()
		return !ok || time.Until(deadline) > lastPause
	case codes.Internal, codes.Unknown, codes.Canceled:
		return infoOf(st) == nil
	default:
		return false
	}
}

// failure is the error of the stream.
func (s *stream) failure(last, cause error) error {
	e := s.call.fail(last, cause)
	e.Delivered = s.delivered
	return e
}

// finishLocked ends the stream.
func (s *stream) finishLocked(err error) {
	if s.end != nil {
		return
	}
	s.end = err
	if s.current != nil {
		s.current.release()
		s.current = nil
	}
	s.cancel()
}

// A pinnedStream is a stream that stays on one node: an upload or an unknown method.
type pinnedStream struct {
	*attempt
	call call
	ctx  context.Context
	desc *grpc.StreamDesc
	// received counts messages.
	received int
}

// upload starts a stream on one node. It is never retried, because sent messages are not buffered.
func (c *Client) upload(ctx context.Context, desc *grpc.StreamDesc, a call, options []grpc.CallOption) (grpc.ClientStream, error) {
	limited, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	for {
		n, err := c.pool.pick(limited, a.kind, &a.tries, c.cfg.FailFast)
		if err != nil {
			return nil, a.fail(a.lastAnswer(), err)
		}
		p := &pinnedStream{attempt: &attempt{node: n}, call: a, ctx: ctx, desc: desc}
		p.hold(ctx, a.kind)
		p.ClientStream, err = n.conn.NewStream(p.held, desc, a.method, p.with(options)...)
		if err == nil {
			return p, nil
		}
		p.release()
		if err := a.next(limited, n, a.failed(ctx, p.held, n, p.from.Addr != nil, err)); err != nil {
			return nil, err
		}
	}
}

// RecvMsg receives a message from the stream's node.
func (p *pinnedStream) RecvMsg(m any) error {
	err := p.ClientStream.RecvMsg(m)
	if err == nil {
		p.node.messagesReceived.Add(1)
		p.received++
		if p.desc.ServerStreams {
			return nil
		}
	}
	defer p.release()
	if err == nil || errors.Is(err, io.EOF) {
		header, _ := p.Header()
		p.call.seen.note(header, time.Time{})
		return err
	}
	response := p.call.failed(p.ctx, p.held, p.node, p.from.Addr != nil, err)
	var why answer
	if errors.As(response, &why) {
		err = why.error
	}
	e := p.call.fail(err, nil)
	e.Delivered = p.received
	return e
}
