package rpc

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// A serverStream is a stream as its handler sees it. It sends the reply headers with the first message, charges
// messages to the memory budget, and has the context that the chain has built.
type serverStream struct {
	grpc.ServerStream
	server  *Server
	call    *call
	service any
	handler grpc.StreamHandler

	// The stages set these before the handler starts. lease is nil unless the stream holds a store snapshot.
	ctx    context.Context
	cancel context.CancelCauseFunc
	lease  *admission.SnapshotLease

	headersSent atomic.Bool
	// receiving is true from the first RecvMsg on. Only one goroutine receives.
	receiving bool
}

// runHandler runs the handler in its own goroutine. A handler that is blocked on its peer when the stream ends is left
// behind: it returns once the transport has closed the stream, and Shutdown waits for it.
func (st *serverStream) runHandler(ctx context.Context) error {
	st.ctx = ctx
	done := make(chan error, 1)
	st.server.streams.Add(1)
	go func() {
		defer st.server.streams.Done()
		var err error
		defer func() { done <- err }()
		defer st.call.Ticket.Close()
		defer st.server.panicToError(st.call, &err) // the "recover" stage does not cover this goroutine
		err = st.handler(st.service, st)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	grace := time.NewTimer(txn.HandlerGrace)
	defer grace.Stop()
	select {
	case err := <-done:
		return err
	case <-grace.C:
		return context.Cause(ctx)
	}
}

func (st *serverStream) Context() context.Context { return st.ctx }

// SendHeader sends the reply headers and extra, unless headers have been sent.
func (st *serverStream) SendHeader(extra metadata.MD) error {
	if !st.headersSent.CompareAndSwap(false, true) {
		return nil
	}
	return st.ServerStream.SendHeader(metadata.Join(st.server.replyHeaders(st.call), extra))
}

// SendMsg sends a message. If the stream holds a snapshot, the time spent waiting for the reader is measured.
func (st *serverStream) SendMsg(m any) error {
	m, err := withoutDigests(m)
	if err := cmp.Or(err, st.credentialError(), st.SendHeader(nil)); err != nil {
		return err
	}
	if st.lease == nil {
		return st.ServerStream.SendMsg(m)
	}
	return st.lease.Send(st.ServerStream, m)
}

// credentialError returns an error once the caller's credential has expired or been revoked. No message passes then.
func (st *serverStream) credentialError() error {
	if st.call.checkCredential == nil {
		return nil
	}
	return st.call.checkCredential()
}

// errNoRequest ends a stream whose caller opened it and sent nothing.
var errNoRequest = fmt.Errorf("timed out waiting for the first message of the stream: %w", context.DeadlineExceeded)

// RecvMsg receives a message, which counts towards the memory budget until the next RecvMsg. It returns when the stream
// ends, even if the transport still blocks, so m must not be used after an error.
func (st *serverStream) RecvMsg(m any) error {
	st.call.Ticket.Release()
	if !st.receiving {
		st.receiving = true
		timeout := time.AfterFunc(st.server.cfg.RequestTimeout, func() { st.cancel(errNoRequest) })
		defer timeout.Stop()
	}
	received := make(chan error, 1)
	st.server.streams.Add(1)
	go func() {
		defer st.server.streams.Done()
		err := panics.Catch(func() error { return st.ServerStream.RecvMsg(m) })
		received <- cmp.Or(err, st.call.Ticket.Received(m)) // also after an error: it takes over the reserved bytes
	}()
	select {
	case err := <-received:
		return cmp.Or(st.credentialError(), err)
	case <-st.ctx.Done():
		return context.Cause(st.ctx)
	}
}
