package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A Client sends each call to a node that can serve it. It is safe for concurrent use. Close it.
type Client struct {
	cfg    Config
	pool   *pool
	budget *budget
	stop   context.CancelFunc
	all    sync.WaitGroup
	// recorder sends the model calls of all transports.
	recorder *recorder
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// Dial creates a client for the nodes at these addresses, with the default [Config].
func Dial(addresses ...string) (*Client, error) { return Config{}.Dial(addresses...) }

// Dial creates a client for the nodes at these addresses: host:port, [::1]:port or unix:/path. A host name may resolve to
// several nodes, and is resolved again periodically. An argument may list several addresses, separated by commas, and the
// default port is 50051. Dial fails only on an invalid configuration; [Client.Ready] waits for a connection.
//
// An address may also be a URL ([ParseAddresses]). If [Config.TLS] is nil, https URLs use TLS with the system's CAs.
func (c Config) Dial(addresses ...string) (*Client, error) {
	c = c.withDefaults()
	places, err := parsePlaces(addresses)
	if err == nil && c.TLS == nil {
		c.TLS, err = impliedTLS(places)
	}
	if err := errors.Join(err, c.validate()); err != nil {
		return nil, err
	}
	r := &resolver{cfg: c, places: places}
	r.last = make([][]endpoint, len(r.places))
	ctx, stop := context.WithCancel(context.Background())
	client := &Client{cfg: c, pool: newPool(c, c.dialOptions()), budget: newBudget(), stop: stop}
	client.recorder = newRecorder(client.Calls())
	r.pool = client.pool
	if r.names() {
		client.all.Go(func() { r.run(ctx) })
	} else {
		r.resolve(ctx)
	}
	return client, nil
}

// Close cancels the calls in flight, closes all connections and waits for the client's goroutines. It always returns nil.
// If a [Client.Transport] has queued model calls, it first waits up to 5 s for them to be recorded.
func (c *Client) Close() error {
	c.recorder.close()
	c.stop()
	c.pool.close()
	c.all.Wait()
	return nil
}

// Graph is the stub of MemoryGraphService.
func (c *Client) Graph() graphgrpc.MemoryGraphServiceClient {
	return graphgrpc.NewMemoryGraphServiceClient(c)
}

// Calls is the stub of CallService.
func (c *Client) Calls() graphgrpc.CallServiceClient { return graphgrpc.NewCallServiceClient(c) }

// Transfer is the stub of GraphTransferService.
func (c *Client) Transfer() graphgrpc.GraphTransferServiceClient {
	return graphgrpc.NewGraphTransferServiceClient(c)
}

// Ready waits until a node reports that it is serving. The error is an [*Error] with the response of each address.
func (c *Client) Ready(ctx context.Context) error {
	tried := &tries{}
	for {
		c.pool.mu.Lock()
		now := time.Now()
		changed := c.pool.changed
		closed := c.pool.closed
		ready := slices.ContainsFunc(c.pool.nodes, func(n *node) bool { return n.good(reads, now) })
		allUnreachable := c.cfg.FailFast && c.pool.allUnreachableLocked()
		why := c.pool.whyLocked(tried)
		c.pool.mu.Unlock()
		switch {
		case ready:
			return nil
		case closed:
			return (&Error{Method: "Ready"}).conclude(nil, ErrClosed)
		case allUnreachable:
			return (&Error{Method: "Ready", Tried: tried.all}).conclude(nil, why)
		}
		// Nothing signals the end of an ejection, so poll for it.
		if err := await(ctx, changed, firstEjection); err != nil {
			return (&Error{Method: "Ready", Tried: tried.all}).conclude(nil, err)
		}
	}
}

// NodeStatus is the client's view of a node.
type NodeStatus struct {
	// Address is the dialed address, and Host the name that resolved to it.
	Address, Host string
	// Connected: the transport is up. Serving: the node reports that it is serving. Preferred: it currently receives calls.
	Connected, Serving, Preferred bool
	// UnderWay is the number of calls and streams in flight.
	UnderWay int
	// Err is the reason that the node is unreachable, or nil.
	Err error
}

// Nodes returns the status of each node, ordered by address.
func (c *Client) Nodes() []NodeStatus {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	now := time.Now()
	var all []NodeStatus
	for _, n := range c.pool.nodes {
		err := n.failure
		if n.silent {
			err = errSilent
		}
		all = append(all, NodeStatus{
			Address: n.dial, Host: n.host, Connected: n.connected, Serving: n.serving, Preferred: n.good(writes, now), UnderWay: n.underway, Err: err,
		})
	}
	return all
}

// Invoke makes one unary call. Generated stubs call it.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	return c.invoke(ctx, method, args, reply, options, nil)
}

// NewStream begins a stream. Generated stubs call it.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.newStream(ctx, desc, method, options, nil)
}
