package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// A call is one call with all its attempts. Not for concurrent use.
type call struct {
	client *Client
	method string
	kind   kind
	key    string
	once   bool
	// minted is true for a generated key, which nodes keep for 15 minutes. began is the start of the first attempt.
	minted bool
	began  time.Time
	tries  tries
	// lost is true if an attempt may have taken effect.
	lost bool
	// seen, if not nil, receives the revision of every reply.
	seen *Causal
}

func (c *Client) invoke(ctx context.Context, method string, args, reply any, options []grpc.CallOption, seen *Causal) error {
	if _, ok := ctx.Deadline(); !ok {
		limited, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		defer cancel()
		ctx = limited
	}
	s, options := c.cfg.split(options)
	a := &call{client: c, method: method, kind: kindOf(method), once: s.once, seen: seen, began: time.Now()}
	s.minRevision = max(s.minRevision, seen.revision())
	ctx, a.key, a.minted = s.outgoing(ctx, a.kind)
	if s.observer != nil {
		a.seen = s.observer
	}
	for {
		n, err := c.pool.pick(ctx, a.kind, &a.tries, c.cfg.FailFast)
		if err != nil {
			return a.fail(a.lastAnswer(), err)
		}
		if a.keyMayHaveExpired() { // waiting for a node took too long
			c.pool.release(n)
			return a.fail(a.lastAnswer(), errKeyExpired)
		}
		err = a.attempt(ctx, n, args, reply, options)
		if err == nil {
			c.budget.succeeded(a.tries.count > 0)
			return nil
		}
		if err := a.next(ctx, n, err); err != nil {
			return err
		}
	}
}

// attempt sends the call to one node.
func (a *call) attempt(ctx context.Context, n *node, args, reply any, options []grpc.CallOption) error {
	defer a.client.pool.release(n)
	held, release := n.hold(a.signalFailover(ctx, n), a.kind)
	defer release()
	if limit := a.client.cfg.AttemptTimeout; limit > 0 {
		timed, cancel := context.WithCancelCause(held) // no deadline: the node would answer that the caller's time is up
		defer cancel(nil)
		defer time.AfterFunc(limit, func() { cancel(errSlow) }).Stop()
		held = timed
	}
	var header metadata.MD
	var from peer.Peer
	start := time.Now()
	err := n.conn.Invoke(held, a.method, args, reply, append(options[:len(options):len(options)], grpc.Header(&header), grpc.Peer(&from))...)
	a.seen.note(header, start)
	if err == nil {
		n.messagesReceived.Add(1)
		n.pool.updateHealth(n, verdict{node: well})
		return nil
	}
	return a.failed(ctx, held, n, from.Addr != nil, err)
}

// errSlow ends an attempt that has taken longer than Config.AttemptTimeout.
var errSlow = errors.New("the attempt timed out")

// An answer is an error with its verdict.
type answer struct {
	error
	verdict verdict
}

func (a answer) Unwrap() error { return a.error }

// failed classifies an attempt's error and updates the node's health.
func (a *call) failed(ctx, held context.Context, n *node, sent bool, err error) error {
	err = cutOff(ctx, held, err)
	v := classify(a.kind, a.key != "", sent, err)
	a.tries.failed(n, err, v.after)
	a.lost = a.lost && unknown(status.Code(err)) || v.lost
	if ctx.Err() == nil {
		if v.node != failing {
			n.messagesReceived.Add(1)
		}
		n.pool.updateHealth(n, v)
	}
	return answer{err, v}
}

// repeatFor is how long a write with an unknown outcome is retried with a generated key, which nodes may expire
// afterwards.
const repeatFor = 10 * time.Minute

var errKeyExpired = fmt.Errorf("it may have taken effect, and is not retried after %v because its generated idempotency key expires; supply your own key, which is kept for a day", repeatFor)

// keyMayHaveExpired reports whether nodes may have expired the key of a write with an unknown outcome. It also checks the wall
// clock, because the monotonic clock stops while the machine is suspended.
func (a *call) keyMayHaveExpired() bool {
	lasted := max(time.Since(a.began), time.Now().Round(0).Sub(a.began.Round(0)))
	return a.minted && a.lost && lasted > repeatFor
}

var errBudgetExhausted = errors.New("the retry budget is exhausted")

// next decides whether to retry, and waits until the retry is due. An error that it returns ends the call.
func (a *call) next(ctx context.Context, n *node, err error) error {
	var response answer
	if !errors.As(err, &response) {
		return a.fail(err, nil)
	}
	switch {
	case ctx.Err() != nil:
		return a.fail(response.error, context.Cause(ctx))
	case !response.verdict.again || a.once:
		return a.fail(response.error, nil)
	case a.keyMayHaveExpired():
		return a.fail(response.error, errKeyExpired)
	case a.client.cfg.FailFast && a.triedAll() && !isRateLimit(response.error):
		return a.fail(response.error, errors.New("no node can serve the call"))
	}
	deadline, _ := ctx.Deadline()
	if err := a.client.pool.rest(ctx, a.kind, &a.tries, deadline); err != nil {
		return a.fail(response.error, err)
	}
	a.client.cfg.Watch.retry(shortName(a.method), n.dial, response.error)
	if a.tries.declined[n] { // costs no token: it happens at most once per node, which did no work
		return nil
	}
	if response.verdict.node == busy && a.client.pool.allRefuse() { // half of the budget is for attempts that have better prospects
		if !a.client.budget.tryAbove(budgetBurst / 2) {
			return a.fail(response.error, errBudgetExhausted)
		}
		return nil
	}
	if err := a.client.budget.take(ctx); err != nil {
		return a.fail(response.error, fmt.Errorf("%w: %w", errBudgetExhausted, err))
	}
	return nil
}

// triedAll reports that each node that can be reached was asked, and did not decline.
func (a *call) triedAll() bool {
	p := a.client.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.nodes {
		pending := a.tries.times(n) == 0 || a.tries.declined[n]
		if n.failure == nil && pending {
			return false
		}
	}
	return true
}

// lastAnswer returns the latest response of the last node that the call added to its attempts, or nil.
func (a *call) lastAnswer() error {
	for i := len(a.tries.all) - 1; i >= 0; i-- {
		if t := a.tries.all[i]; t.Times > 0 {
			return t.Err
		}
	}
	return nil
}

// fail builds the call's error from the last response and, if different, the reason that retries stopped.
func (a *call) fail(last, cause error) *Error {
	e := &Error{Method: shortName(a.method), Tried: a.tries.all, MayHaveHappened: a.lost, IdempotencyKey: a.key}
	return e.conclude(last, cause)
}
