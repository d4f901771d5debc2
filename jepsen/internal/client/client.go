// Package client is the test harness's retrying client. It calls any node and fails over to others until a deadline.
//
// It defines when a call may be retried, and reports each call's number of attempts, the node that answered and the
// errors from the others. A definite response is returned unchanged. The package does not interpret calls.
package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// ErrGaveUp is returned for a call that was not decided before its deadline.
var ErrGaveUp = errors.New("not decided before the deadline")

const (
	// The bounds of the reconnect backoff.
	reconnectFirst, reconnectLast = 20 * time.Millisecond, 300 * time.Millisecond
	// The pause between two attempts of a call.
	pauseFirst, pauseLast = 5 * time.Millisecond, 200 * time.Millisecond
	// The number of errors that are kept per call.
	maxErrors = 8
)

// Config configures a Client.
type Config struct {
	// Addresses returns the current addresses of all nodes; they may change between calls.
	Addresses func() []string
	// Dial opens a connection that does not retry.
	Dial func(address string, options ...grpc.DialOption) (*grpc.ClientConn, error)
	// Attempt is the timeout of one attempt, and Deadline that of a call with all its attempts.
	Attempt, Deadline time.Duration
	// Shun is how long a node that timed out is avoided, as long as there are others; 0 disables this.
	Shun time.Duration
}

// Client is safe for concurrent use.
type Client struct {
	config Config

	mu    sync.Mutex
	conns map[string]*grpc.ClientConn
	// shunned has the nodes that timed out, and the time until which each is avoided.
	shunned map[string]time.Time
}

// Outcome describes the attempts of a call.
type Outcome struct {
	// Address is the node that gave the definite response.
	Address string
	// Began is when the first attempt was sent, Sent when the deciding one was sent, and Ended when it was answered.
	Began, Sent, Ended time.Time
	// Errors are the first few errors of the earlier attempts.
	Errors []error
	// Attempts counts all attempts.
	Attempts int
}

// New returns a Client that connects on first use.
func New(config Config) *Client {
	return &Client{config: config, conns: make(map[string]*grpc.ClientConn), shunned: make(map[string]time.Time)}
}

// Close closes all connections.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for address, conn := range c.conns {
		errs = append(errs, conn.Close())
		delete(c.conns, address)
	}
	return errors.Join(errs...)
}

// To returns a client of the graph service on one node.
func (c *Client) To(address string) (graphgrpc.MemoryGraphServiceClient, error) {
	conn, err := c.Connect(address)
	if err != nil {
		return nil, err
	}
	return rawcall.NewClient(conn), nil
}

// Connect returns the connection to one node, for any of its services.
func (c *Client) Connect(address string) (grpc.ClientConnInterface, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, known := c.conns[address]
	if !known {
		var err error
		conn, err = c.config.Dial(address, grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectFirst, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectLast},
			MinConnectTimeout: time.Second,
		}))
		if err != nil {
			return nil, err
		}
		c.conns[address] = conn
	}
	return conn, nil
}

// Call calls a random node, and fails over to the others until one gives a definite response. The request must be safe
// to retry: a read, or a write with an idempotency key. The error is that response, or ErrGaveUp with the error of the
// last attempt.
func (c *Client) Call(
	ctx context.Context, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error,
) (Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Deadline)
	defer cancel()
	o := Outcome{Began: time.Now()}
	at, pause := rand.IntN(1<<20), pauseFirst
	for {
		addresses := c.trusted(c.config.Addresses())
		o.Address = addresses[at%len(addresses)]
		o.Attempts++
		o.Sent = time.Now()
		err := c.attempt(ctx, o.Address, call)
		o.Ended = time.Now()
		if !again(err) {
			return o, err
		}
		if status.Code(err) == codes.DeadlineExceeded {
			c.shun(o.Address)
		}
		if len(o.Errors) < maxErrors {
			o.Errors = append(o.Errors, fmt.Errorf("%s: %w", o.Address, err))
		}
		timer := time.NewTimer(pause/2 + rand.N(pause))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return o, fmt.Errorf("%w after %d attempts in %v: %w", ErrGaveUp, o.Attempts, o.Ended.Sub(o.Began), errors.Join(o.Errors...))
		}
		at++
		if at%len(addresses) == 0 {
			pause = min(2*pause, pauseLast)
		}
	}
}

// trusted returns the nodes that are not being avoided, or all nodes if every one is.
func (c *Client) trusted(addresses []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	good := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return c.shunned[a].After(now) })
	if len(good) == 0 {
		return addresses
	}
	return good
}

func (c *Client) shun(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shunned[address] = time.Now().Add(c.config.Shun)
}

func (c *Client) attempt(
	ctx context.Context, address string, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error,
) error {
	graph, err := c.To(address)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Attempt)
	defer cancel()
	return call(ctx, graph)
}

// again reports whether an error calls for a retry: the node could not serve the call, or timed out.
func again(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	case codes.ResourceExhausted: // transient if it has a retry delay; otherwise the request is at fault
		return receive.Detail[errdetails.RetryInfo](status.Convert(err)) != nil
	}
	return false
}
