package admission

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// A deferredRequest stands in for a gRPC request that stays encoded until its turn, unless it is small.
type deferredRequest struct {
	ticket  *Ticket
	message any
	// codec and data are set if decoding was deferred.
	codec codec
	data  mem.BufferSlice
	// refusal is set if the encoded request does not fit the budget.
	refusal error
}

// receive is the codec's Unmarshal.
func (d *deferredRequest) receive(c codec, data mem.BufferSlice) error {
	if data.Len() <= SmallBatchBytes || isOversized(d.message, data.Len()) {
		return c.Unmarshal(data, d.message)
	}
	d.refusal = d.ticket.Grow(data.Len())
	if d.refusal == nil {
		data.Ref()
		d.codec = c
		d.data = data
	}
	return nil
}

// decode waits for the turn of a request whose decoding was deferred, and decodes it.
func (d *deferredRequest) decode() error {
	data := d.data
	if data == nil {
		return d.refusal
	}
	d.data = nil
	defer data.Free()
	if err := d.ticket.AwaitTurn(d.ticket.work.ctx, data.Len()); err != nil {
		return err
	}
	d.ticket.Release() // the codec reserves the decoded size
	return d.codec.Unmarshal(data, d.message)
}

// QueueMessages returns a stream of a scheduled call on which each message holds a turn until the next is asked for.
func (t *Ticket) QueueMessages(stream grpc.ServerStream) grpc.ServerStream {
	return queuedStream{stream, t}
}

type queuedStream struct {
	grpc.ServerStream
	ticket *Ticket
}

func (s queuedStream) RecvMsg(m any) error {
	s.ticket.DetachTurn()()
	deferred := &deferredRequest{ticket: s.ticket, message: m}
	into := m
	if s.ticket.viaCodec {
		into = deferred
	}
	if err := s.ServerStream.RecvMsg(into); err != nil {
		return err
	}
	if err := deferred.decode(); err != nil {
		return err
	}
	return s.ticket.AwaitTurnFor(m)
}
