package admission

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"
)

// maxUnaryTime is the longest that a unary call may take, whatever deadline its caller set: a request that is never
// sent in full holds its slot until then.
const maxUnaryTime = 10 * time.Minute

// ReplyMargin is the part of a caller's deadline that is kept for sending the reply.
const ReplyMargin = 200 * time.Millisecond

// ErrTooManyCalls refuses a call before its first message is read.
var ErrTooManyCalls = errors.New("too many calls in flight on this node")

// A Ticket is an admitted call's slot and its share of the memory budget.
type Ticket struct {
	Reservation
	// Header is the metadata of a gRPC call, and otherwise nil. It must not be modified.
	Header     metadata.MD
	controller *Controller
	// cancel releases the deadline of a unary call. It is nil for a stream.
	cancel  context.CancelFunc
	claimed atomic.Bool
	// hasDeadline is true if the caller of a unary call has set one.
	hasDeadline bool
	// detachedDeadline is the deadline that [Ticket.Detach] sets.
	detachedDeadline time.Time
	// stopEnd cancels the call of End that follows the end of a gRPC call's context. It reports false if that has begun.
	stopEnd func() bool
	// work is nil unless the call is scheduled.
	work *work
}

type ticketKey struct{}

// Admit counts a call until [Ticket.End], or returns [ErrTooManyCalls]. A transport should call it before it reads the
// request, and end the ticket after it has written the reply.
//
// The returned context carries the ticket, for [Claim]. For a unary call it also has a deadline: shortly before the
// caller's, so that the caller still receives the error, or Config.RequestTimeout if the caller set none.
func (c *Controller) Admit(ctx context.Context, streaming bool) (context.Context, *Ticket, error) {
	if c.calls.Add(1) > int64(c.cfg.MaxCalls) {
		c.calls.Add(-1)
		return ctx, nil, ErrTooManyCalls
	}
	t := &Ticket{Reservation: Reservation{budget: c.budget}, controller: c}
	if !streaming {
		c.unaryCalls.Add(1)
		timeout := c.cfg.RequestTimeout
		if left, set := TimeLeft(ctx); set {
			timeout = min(left, maxUnaryTime)
			t.hasDeadline = true
		}
		now := time.Now()
		t.detachedDeadline = now.Add(max(timeout, c.cfg.RequestTimeout))
		ctx, t.cancel = context.WithDeadline(ctx, now.Add(timeout))
	}
	return context.WithValue(ctx, ticketKey{}, t), t, nil
}

// Claim returns the ticket that ctx carries, to the first caller only, and nil otherwise. A ticket is good for one
// call: further calls made with the same context must be admitted separately.
func Claim(ctx context.Context) *Ticket {
	if t := ticketOf(ctx); t != nil && t.claimed.CompareAndSwap(false, true) {
		return t
	}
	return nil
}

func ticketOf(ctx context.Context) *Ticket {
	t, _ := ctx.Value(ticketKey{}).(*Ticket)
	return t
}

// Detach returns a context for the rest of a scheduled unary call, which the caller's departure does not cancel. It ends
// at the caller's deadline or Config.RequestTimeout after admission, whichever is later. The call keeps its slot, its
// memory and its turn until its handler returns.
func (t *Ticket) Detach(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	ctx, stopTimer := context.WithDeadline(ctx, t.detachedDeadline)
	if t.work != nil {
		t.work.ctx = ctx // otherwise an abandoned batch would not wait for a processor
	}
	return ctx, func(cause error) {
		cancel(cause)
		stopTimer()
	}
}

// End frees the call's slot and, for a unary call, its deadline and its reservation. Call it once. The handler of a
// stream may outlive its call, so it closes the reservation itself.
func (t *Ticket) End() {
	if t.cancel != nil {
		t.cancel()
	}
	t.free()
}

// free is End without the cancellation of the call's context.
func (t *Ticket) free() {
	if t.cancel != nil {
		t.Close()
		t.controller.unaryCalls.Add(-1)
	}
	t.controller.calls.Add(-1)
}

// TimeLeft returns how long the server may work on a call so that the reply still arrives before the deadline of ctx.
// It keeps a tenth of the time, at most [ReplyMargin]. set is false if ctx has no deadline.
func TimeLeft(ctx context.Context) (left time.Duration, set bool) {
	deadline, set := ctx.Deadline()
	left = time.Until(deadline)
	return left - min(left/10, ReplyMargin), set
}

// UnaryCalls returns the number of calls in flight, without the streams.
func (c *Controller) UnaryCalls() int { return int(c.unaryCalls.Load()) }
