package composite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// attempt bounds one call.
	attempt = 2 * time.Second
	// shun is how long a client avoids a node that did not answer, if other nodes are available.
	shun = 3 * time.Second
	// idlePause is the pause between steps while no node answers, or once Config.Plenty is reached. Each indeterminate
	// write is resent at the end, and costs the checkers more than ten decided ones.
	idlePause = 200 * time.Millisecond
	// retryDelay is the pause before a call that must succeed is retried.
	retryDelay = 20 * time.Millisecond
)

// Metadata of calls and replies.
const (
	keyHeader         = "idempotency-key"
	lifeHeader        = "memory-graph-key-life"
	revisionHeader    = "memory-graph-revision"
	consistencyHeader = "memory-graph-consistency"
	stalenessHeader   = "memory-graph-max-staleness"
	leastHeader       = "memory-graph-min-revision"
)

type graph = graphgrpc.MemoryGraphServiceClient

// A client runs one operation at a time, at a random node or at its home node.
type client struct {
	load   *Load
	kind   kind
	name   string
	worker *history.Worker
	random *rand.Rand
	// pace is the minimum time between the starts of two steps.
	pace  time.Duration
	count int
	// shunned maps each node that did not answer to the time until which it is avoided.
	shunned map[string]time.Time
	// home is the 1-based number of the only node that the client calls; 0 for all nodes.
	home int
	// undecided holds the indeterminate writes: they may have taken effect, or still may.
	undecided []call
	// seen is the highest revision that the client has received.
	seen uint64
	// siblings send this client's concurrent writes.
	siblings []*client
}

// sibling returns a new client of the same workload.
func (c *client) sibling(name string) *client {
	return c.load.client(c.kind, name, c.random.Uint64())
}

// A call is one request of a workload.
type call struct {
	history.What
	// refusals are the error codes that a correct server may return. For a read they mean that nothing was found.
	refusals []codes.Code
	// within is the call's timeout; 0 means attempt.
	within time.Duration
	do     do
	// over replaces do for a call to a service other than the graph service.
	over over
}

// over is like do, but takes the connection.
type over func(context.Context, grpc.ClientConnInterface, ...grpc.CallOption) (any, error)

// do makes a call and returns the value to record; nil records the value of the invocation.
type do func(context.Context, graph, ...grpc.CallOption) (any, error)

// send returns a do that sends one request with a method of the graph, and ignores the reply.
func send[Q, A any](method func(graph, context.Context, Q, ...grpc.CallOption) (A, error), request Q) do {
	return func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		_, err := method(g, ctx, request, o...)
		return nil, err
	}
}

// An answer is the result of a call.
type answer struct {
	history.Type
	revision uint64
	err      error
}

// work runs steps at the client's pace until done is closed or a step fails.
func (c *client) work(ctx context.Context, done <-chan struct{}) {
	tick := time.NewTicker(c.pace)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		default:
		}
		if err := c.kind.step(ctx, c); err != nil {
			c.load.fail(fmt.Errorf("%s: %w", c.name, err))
			return
		}
		next := tick.C
		if len(c.answering()) == 0 || c.load.plenty() {
			next = time.After(max(c.pace, idlePause))
		}
		select {
		case <-done:
			return
		case <-next:
		}
	}
}

// unique returns a string that no other client generates.
func (c *client) unique() string {
	c.count++
	return c.name + "." + strconv.Itoa(c.count)
}

// once returns the metadata of an idempotent write. The server keeps the key for 15 minutes, which is longer than any
// retry and shorter than the one-hour clock jumps: a server that expires it by a wrong clock repeats the write.
func once(request string) metadata.MD { return metadata.Pairs(keyHeader, request, lifeHeader, "retry") }

// addresses returns the nodes that the client may call.
func (c *client) addresses() []string {
	all := c.load.config.Addresses()
	if c.home == 0 || len(all) == 0 {
		return all
	}
	return []string{all[(c.home-1)%len(all)]}
}

// answering returns the nodes that are not shunned.
func (c *client) answering() []string {
	now := time.Now()
	return slices.DeleteFunc(slices.Clone(c.addresses()), func(a string) bool { return c.shunned[a].After(now) })
}

// node picks the node for the next call.
func (c *client) node() string {
	good := c.answering()
	if len(good) == 0 {
		good = c.addresses()
	}
	return good[c.random.IntN(len(good))]
}

// write sends a change once, under an idempotency key, and records the outcome. An indeterminate write is resent later.
func (c *client) write(ctx context.Context, w call) (answer, error) {
	if w.Request == "" {
		w.Request = c.unique()
	}
	w.Node = c.node()
	pending := c.worker.Call(w.What)
	began := time.Now()
	value, a := c.call(ctx, w.Node, once(w.Request), w)
	a.Type = pending.Wrote(history.Reply{Value: value, Revision: a.revision}, a.err)
	switch a.Type {
	case history.OK:
		c.seen = max(c.seen, a.revision)
		c.load.Add(workload.Acknowledged{Sent: began, Ended: time.Now(), Address: w.Node})
	case history.Info:
		c.undecided = append(c.undecided, w)
		c.load.count(workload.Counts{Retried: 1})
		return a, nil
	}
	if len(c.undecided) > 0 && a.Type == history.OK { // the cluster answers again
		if err := c.resend(ctx, c.undecided[0]); !isTransient(err) {
			c.undecided = c.undecided[1:]
		}
	}
	return a, unexpected(w.What, a.err, w.refusals)
}

// writeAtOnce sends changes concurrently, each through a sibling.
func (c *client) writeAtOnce(ctx context.Context, writes []call) error {
	for len(c.siblings) < len(writes) {
		c.siblings = append(c.siblings, c.sibling(c.name))
	}
	errs := make([]error, len(writes))
	var sending sync.WaitGroup
	for i, w := range writes {
		if w.Request == "" { // siblings share a name, so their own keys would collide
			w.Request = c.unique()
		}
		sending.Go(func() { _, errs[i] = c.siblings[i].write(ctx, w) })
	}
	sending.Wait()
	for _, sibling := range c.siblings {
		c.undecided = append(c.undecided, sibling.undecided...)
		sibling.undecided = nil
	}
	return errors.Join(errs...)
}

// read makes one attempt and records the answer, if there is one.
func (c *client) read(ctx context.Context, q call, more ...string) (answer, error) {
	if q.Node == "" {
		q.Node = c.node()
	}
	pending := c.worker.Call(q.What)
	do := c.load.bind(q, q.Node)
	q.over = nil
	q.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		value, err := do(ctx, g, o...)
		if slices.Contains(q.refusals, status.Code(err)) { // "not found" is an answer too, with a revision
			return value, nil
		}
		return value, err
	}
	value, a := c.call(ctx, q.Node, metadata.Pairs(more...), q)
	reply := history.Reply{Value: value, Revision: a.revision}
	if n, ok := value.(named); ok {
		reply.Node = n.Node
	}
	a.Type = pending.Answered(reply, a.err)
	if a.Type == history.OK {
		c.seen = max(c.seen, a.revision)
		c.load.count(workload.Counts{Reads: 1})
	}
	return a, unexpected(q.What, a.err, nil)
}

// bind returns the function that makes a call at a node.
func (l *Load) bind(w call, address string) do {
	if w.over == nil {
		return w.do
	}
	return func(ctx context.Context, _ graph, o ...grpc.CallOption) (any, error) {
		connection, err := l.connect(address)
		if err != nil {
			return nil, err
		}
		return w.over(ctx, connection, o...)
	}
}

// call makes one attempt at one node.
func (c *client) call(ctx context.Context, address string, more metadata.MD, w call) (value any, a answer) {
	g, err := c.load.config.To(address)
	if err != nil {
		c.shunned[address] = time.Now().Add(shun)
		return nil, answer{err: status.Error(codes.Unavailable, err.Error())}
	}
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, more), cmp.Or(w.within, attempt))
	defer cancel()
	var header metadata.MD
	began := time.Now()
	value, a.err = c.load.bind(w, address)(ctx, g, grpc.Header(&header))
	c.load.count(workload.Counts{Slowest: time.Since(began)})
	if a.err == nil && header.Len() > 0 {
		a.revision, a.err = revisionOf(header)
	}
	if isTransient(a.err) {
		c.shunned[address] = time.Now().Add(shun)
	} else {
		delete(c.shunned, address)
	}
	return value, a
}

// revisionOf returns the revision in a reply's header.
func revisionOf(header metadata.MD) (uint64, error) {
	revision, err := strconv.ParseUint(strings.Join(header.Get(revisionHeader), ","), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("header %s: %w", revisionHeader, err)
	}
	return revision, nil
}

// isTransient reports whether an error is due to the node's current state: it is unavailable or timed out, or its disk
// is full or corrupt.
func isTransient(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.ResourceExhausted, codes.DataLoss:
		return true
	}
	return false
}

// unexpected wraps an error that no correct node may return in ErrRefused. It returns nil for other errors.
func unexpected(what history.What, err error, refusals []codes.Code) error {
	if err == nil || isTransient(err) || slices.Contains(refusals, status.Code(err)) {
		return nil
	}
	return fmt.Errorf("%w: %s (%s %v) at %s: %w", ErrRefused, what.RPC, what.F, what.Value, what.Node, err)
}

// must sends a set-up write until it is decided. The write is not recorded.
func (c *client) must(ctx context.Context, rpc string, do do) error {
	w := call{What: history.What{RPC: rpc, Request: c.unique()}, do: do}
	err := c.until(ctx, w)
	if ctx.Err() != nil {
		return err
	}
	return unexpected(w.What, err, nil)
}

// until retries a change under one idempotency key until it is decided, and returns the result.
func (c *client) until(ctx context.Context, w call) error {
	for {
		err := c.resend(ctx, w)
		if !isTransient(err) {
			return err
		}
		if ended := workload.Pause(ctx, retryDelay); ended != nil {
			return fmt.Errorf("%s: %w: %w", w.RPC, ended, err)
		}
	}
}

// resend sends a change again without recording it. The history already says that it may take effect at any time.
func (c *client) resend(ctx context.Context, w call) error {
	_, a := c.call(ctx, c.node(), once(w.Request), w)
	return a.err
}

// decide resends all indeterminate writes. Afterwards none is in flight.
func (c *client) decide(ctx context.Context) error {
	for ; len(c.undecided) > 0; c.undecided = c.undecided[1:] {
		if err := c.until(ctx, c.undecided[0]); ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// ask retries a read until it is answered, as the final reads of a run must be.
func (c *client) ask(ctx context.Context, q call, more ...string) error {
	for {
		a, err := c.read(ctx, q, more...)
		if err != nil || a.Type == history.OK {
			return err
		}
		if ended := workload.Pause(ctx, retryDelay); ended != nil {
			return fmt.Errorf("%s: %w: %w", q.RPC, ended, a.err)
		}
	}
}
