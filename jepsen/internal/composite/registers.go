package composite

import (
	"context"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// registerKeys is the number of registers in use at a time.
	registerKeys = 6
	// A register is retired after this many calls, or this many indeterminate writes: each of those doubles the search
	// for a linearization.
	registerCalls, registerUnknown = 60, 3
	// registersLast is the number of retired registers that are read at the end.
	registersLast = 16
)

// registers is the workload that treats an agent's name as a register. All clients create, read, update and delete them.
type registers struct {
	mu   sync.Mutex
	made int
	// keys are in use, and full holds the last few that were retired.
	keys, full []*register
}

type register struct {
	id             string
	calls, unknown int
	// value and revision come from the last reply to a read or write, for the next compare-and-set.
	value    string
	revision uint64
}

func (r *registers) open(_ context.Context, c *client) error {
	for range registerKeys {
		r.keys = append(r.keys, r.next(c))
	}
	return nil
}

func (r *registers) next(c *client) *register {
	r.made++
	return &register{id: c.name + "-" + strconv.Itoa(r.made)}
}

// pick returns a random register and a copy of its known state.
func (r *registers) pick(c *client) (key *register, known register) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := c.random.IntN(len(r.keys))
	if k := r.keys[at]; k.calls >= registerCalls || k.unknown >= registerUnknown {
		r.full = append(r.full, k)
		r.full = r.full[max(0, len(r.full)-registersLast):]
		r.keys[at] = r.next(c)
	}
	r.keys[at].calls++
	return r.keys[at], *r.keys[at]
}

func (r *registers) step(ctx context.Context, c *client) error {
	key, known := r.pick(c)
	value := c.unique()
	node := agentNode(known.id, value)
	var received *pb.Node
	w := call{What: history.What{Value: check.Register{Key: known.id, Value: &value}}}
	switch n := c.random.IntN(100); {
	case n < 40:
		return r.read(ctx, c, key, "")
	case n < 60:
		w.F, w.RPC = check.RegisterCreate, "CreateNode"
		w.refusals = []codes.Code{codes.AlreadyExists}
		w.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (_ any, err error) {
			received, err = g.CreateNode(ctx, &pb.CreateNodeRequest{Node: node}, o...)
			return nil, err
		}
	case n < 70:
		w.F, w.RPC = check.RegisterDelete, "DeleteNode"
		w.refusals = []codes.Code{codes.NotFound}
		w.Value = check.Register{Key: known.id}
		w.do = send(graph.DeleteNode, &pb.DeleteNodeRequest{NodeId: known.id})
	default:
		request := &pb.UpdateNodeRequest{Node: node}
		w.F, w.RPC = check.RegisterUpdate, "UpdateNode"
		w.refusals = []codes.Code{codes.NotFound}
		if n < 85 && known.revision != 0 {
			request.ExpectedRevision = &known.revision
			w.F = check.RegisterCAS
			w.refusals = []codes.Code{codes.NotFound, codes.Aborted}
			w.Value = check.Register{Key: known.id, Value: &value, From: known.value}
		}
		w.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (_ any, err error) {
			received, err = g.UpdateNode(ctx, request, o...)
			return nil, err
		}
	}
	a, err := c.write(ctx, w)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case a.Type == history.Info:
		key.unknown++
	case a.Type == history.OK && received != nil:
		key.value, key.revision = received.GetAgent().GetName(), received.GetRevision()
	}
	return err
}

// read reads a register at the given node, or at a random one if address is empty.
func (r *registers) read(ctx context.Context, c *client, key *register, address string) error {
	var got *pb.Node
	q := call{
		What:     history.What{F: check.RegisterRead, Value: check.Register{Key: key.id}, Node: address, RPC: "GetNode"},
		refusals: []codes.Code{codes.NotFound},
	}
	q.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
		var err error
		got, err = g.GetNode(ctx, &pb.GetNodeRequest{NodeId: key.id}, o...)
		if err != nil {
			return nil, err
		}
		name := got.GetAgent().GetName()
		return check.Register{Key: key.id, Value: &name}, nil
	}
	if address != "" {
		return c.ask(ctx, q)
	}
	a, err := c.read(ctx, q)
	if a.Type == history.OK && got != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		key.value, key.revision = got.GetAgent().GetName(), got.GetRevision()
	}
	return err
}

func (r *registers) last(ctx context.Context, c *client, address string) error {
	for _, key := range append(r.full, r.keys...) {
		if err := r.read(ctx, c, key, address); err != nil {
			return err
		}
	}
	return nil
}
