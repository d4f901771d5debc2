package composite

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// records are memories or scores, each of which must behave as a register.
type records interface {
	// probe returns errNotOffered if the cluster lacks the calls.
	probe(ctx context.Context, c *client) error
	// prepare creates what a new key needs.
	prepare(ctx context.Context, c *client, key string) error
	// change returns a random write.
	change(c *client, key string) call
	// reads returns every way to read a key.
	reads(key string) []call
}

// contended races writes to one record through different nodes, and reads it in between.
type contended struct {
	records
	keys []string
	// steps and unknown count the steps on the last key, and its writes with an unknown outcome.
	steps, unknown int
}

func (r *contended) open(ctx context.Context, c *client) error {
	if err := r.probe(ctx, c); err != nil {
		return err
	}
	return r.nextKey(ctx, c)
}

func (r *contended) nextKey(ctx context.Context, c *client) error {
	key := c.unique()
	r.keys = append(r.keys, key)
	r.steps = 0
	r.unknown = 0
	return r.prepare(ctx, c, key)
}

func (r *contended) step(ctx context.Context, c *client) error {
	if r.steps >= 2*stepsOfKey || r.unknown >= registerUnknown {
		if err := r.nextKey(ctx, c); err != nil {
			return err
		}
	}
	r.steps++
	key := r.keys[len(r.keys)-1]
	undecided := len(c.undecided)
	if err := c.writeAtOnce(ctx, []call{r.change(c, key), r.change(c, key)}); err != nil {
		return err
	}
	if err := r.read(ctx, c, key); err != nil {
		return err
	}
	if _, err := c.write(ctx, r.change(c, key)); err != nil { // this also retries an undecided write
		return err
	}
	r.unknown += max(0, len(c.undecided)-undecided)
	return r.read(ctx, c, key)
}

func (r *contended) read(ctx context.Context, c *client, key string) error {
	reads := r.reads(key)
	_, err := c.read(ctx, reads[c.random.IntN(len(reads))])
	return err
}

func (r *contended) last(ctx context.Context, c *client, address string) error {
	for _, key := range r.keys[max(0, len(r.keys)-registersLast):] {
		for _, q := range r.reads(key) {
			q.Node = address
			if err := c.ask(ctx, q); err != nil {
				return err
			}
		}
	}
	return nil
}

// registerCall returns an operation that may answer NOT_FOUND. A put does if a node retried it after a deletion.
func registerCall(f, rpc string, value check.Register, send over) call {
	return call{What: history.What{F: f, RPC: rpc, Value: value}, refusals: []codes.Code{codes.NotFound}, over: send}
}
