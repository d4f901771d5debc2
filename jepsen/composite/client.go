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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// attempt bounds one call.
	attempt = 2 * time.Second
	// shun is how long a client leaves a node alone that did not answer, while there are others.
	shun = 3 * time.Second
	// resting is how long a client rests between two steps while no node answers it: a change of which nobody knows how it ended is sent again in
	// the end, and costs the checkers more than ten that are decided. It rests so, too, when there were plenty of answers.
	resting = 200 * time.Millisecond
	// again is how soon what must succeed is sent again.
	again = 20 * time.Millisecond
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

// client does one thing at a time, each at a node of its choice, or at its own.
type client struct {
	load   *Load
	kind   kind
	name   string
	worker *history.Worker
	random *rand.Rand
	// pace is the least time between the beginnings of two steps.
	pace  time.Duration
	count int
	// shunned are nodes that did not answer, until when they are left alone.
	shunned map[string]time.Time
	// home is the number, from 1, of the only node that it asks; 0 for all.
	home int
	// undecided are changes of which nobody knows whether they have happened, and may yet.
	undecided []call
	// seen is the highest revision that it was told.
	seen uint64
	// twins send what one client sends several times at once.
	twins []*client
}

// twin is another client of the same workload.
func (c *client) twin(name string) *client {
	return c.load.client(c.kind, name, c.random.Uint64())
}

// call is one that a workload makes.
type call struct {
	history.What
	// refusals are the codes with which it may be refused although nothing is broken. A read that is refused so has found that there is nothing.
	refusals []codes.Code
	// within bounds the call; attempt when 0.
	within time.Duration
	do     do
	// over replaces do for a call to another service than that of the graph.
	over over
}

// over is a do that takes the connection.
type over func(context.Context, grpc.ClientConnInterface, ...grpc.CallOption) (any, error)

// do makes a call and returns the value of the answer; nil for that of the call.
type do func(context.Context, graph, ...grpc.CallOption) (any, error)

// send returns a do that sends one request with a method of the graph, and ignores the reply.
func send[Q, A any](method func(graph, context.Context, Q, ...grpc.CallOption) (A, error), request Q) do {
	return func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		_, err := method(g, ctx, request, o...)
		return nil, err
	}
}

// answer is how a call ended.
type answer struct {
	history.Type
	revision uint64
	err      error
}

// work takes steps at the pace until done, or until something is wrong.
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
			next = time.After(max(c.pace, resting))
		}
		select {
		case <-done:
			return
		case <-next:
		}
	}
}

// unique is text that nobody else makes.
func (c *client) unique() string {
	c.count++
	return c.name + "." + strconv.Itoa(c.count)
}

// once is the metadata of a change that takes effect once. Its key is remembered for a quarter of an hour, longer than anybody tries and shorter than
// clocks jump: a server that forgets it by a wrong clock does the change again.
func once(request string) metadata.MD { return metadata.Pairs(keyHeader, request, lifeHeader, "retry") }

// addresses are those of the nodes that it asks.
func (c *client) addresses() []string {
	all := c.load.config.Addresses()
	if c.home == 0 || len(all) == 0 {
		return all
	}
	return []string{all[(c.home-1)%len(all)]}
}

// answering are the nodes that are not shunned.
func (c *client) answering() []string {
	now := time.Now()
	return slices.DeleteFunc(slices.Clone(c.addresses()), func(a string) bool { return c.shunned[a].After(now) })
}

// node is the one to ask next.
func (c *client) node() string {
	good := c.answering()
	if len(good) == 0 {
		good = c.addresses()
	}
	return good[c.random.IntN(len(good))]
}

// write sends a change once, under an idempotency key, and records how it ended. One whose end is not known is decided later.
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
	if len(c.undecided) > 0 && a.Type == history.OK { // somebody answers again
		if err := c.settle(ctx, c.undecided[0]); !absent(err) {
			c.undecided = c.undecided[1:]
		}
	}
	return a, broken(w.What, a.err, w.refusals)
}

// writeAtOnce sends changes at the same time, each through a twin.
func (c *client) writeAtOnce(ctx context.Context, writes []call) error {
	for len(c.twins) < len(writes) {
		c.twins = append(c.twins, c.twin(c.name))
	}
	errs := make([]error, len(writes))
	var sending sync.WaitGroup
	for i, w := range writes {
		if w.Request == "" { // twins share a name, so their own keys would collide
			w.Request = c.unique()
		}
		sending.Go(func() { _, errs[i] = c.twins[i].write(ctx, w) })
	}
	sending.Wait()
	for _, twin := range c.twins {
		c.undecided = append(c.undecided, twin.undecided...)
		twin.undecided = nil
	}
	return errors.Join(errs...)
}

// read asks once and records the answer, if there was one.
func (c *client) read(ctx context.Context, q call, more ...string) (answer, error) {
	if q.Node == "" {
		q.Node = c.node()
	}
	pending := c.worker.Call(q.What)
	do := c.load.bind(q, q.Node)
	q.over = nil
	q.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		value, err := do(ctx, g, o...)
		if slices.Contains(q.refusals, status.Code(err)) { // that there is nothing is an answer, too, and has a revision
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
	return a, broken(q.What, a.err, nil)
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
	if absent(a.err) {
		c.shunned[address] = time.Now().Add(shun)
	} else {
		delete(c.shunned, address)
	}
	return value, a
}

// revisionOf is what a reply says of the state that it is about.
func revisionOf(header metadata.MD) (uint64, error) {
	revision, err := strconv.ParseUint(strings.Join(header.Get(revisionHeader), ","), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("header %s: %w", revisionHeader, err)
	}
	return revision, nil
}

// absent says whether an error is about the node at the moment: it could not answer, or not in time, or its disk is full or damaged.
func absent(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.ResourceExhausted, codes.DataLoss:
		return true
	}
	return false
}

// broken says what no node may answer.
func broken(what history.What, err error, refusals []codes.Code) error {
	if err == nil || absent(err) || slices.Contains(refusals, status.Code(err)) {
		return nil
	}
	return fmt.Errorf("%w: %s (%s %v) at %s: %w", ErrRefused, what.RPC, what.F, what.Value, what.Node, err)
}

// must sends a change until it is decided. Nobody records it: it makes what a workload needs.
func (c *client) must(ctx context.Context, rpc string, do do) error {
	w := call{What: history.What{RPC: rpc, Request: c.unique()}, do: do}
	err := c.until(ctx, w)
	if ctx.Err() != nil {
		return err
	}
	return broken(w.What, err, nil)
}

// until sends a change again and again, under one key so that it happens once, and returns the decision.
func (c *client) until(ctx context.Context, w call) error {
	for {
		err := c.settle(ctx, w)
		if !absent(err) {
			return err
		}
		if ended := workload.Pause(ctx, again); ended != nil {
			return fmt.Errorf("%s: %w: %w", w.RPC, ended, err)
		}
	}
}

// settle sends a change once more, unrecorded. Whoever made it has said already that it may happen at any time.
func (c *client) settle(ctx context.Context, w call) error {
	_, a := c.call(ctx, c.node(), once(w.Request), w)
	return a.err
}

// decide sends everything again of which nobody knows whether it has happened. Afterwards nothing is on its way any more.
func (c *client) decide(ctx context.Context) error {
	for ; len(c.undecided) > 0; c.undecided = c.undecided[1:] {
		if err := c.until(ctx, c.undecided[0]); ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// ask repeats a question until it is answered: the last of a run must be.
func (c *client) ask(ctx context.Context, q call, more ...string) error {
	for {
		a, err := c.read(ctx, q, more...)
		if err != nil || a.Type == history.OK {
			return err
		}
		if ended := workload.Pause(ctx, again); ended != nil {
			return fmt.Errorf("%s: %w: %w", q.RPC, ended, a.err)
		}
	}
}
