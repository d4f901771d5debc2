package composite

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// memories are put with and without if_version, deleted, and read by key and in a list. Each has its own namespace.
type memories struct {
	// latest is the memory of the last reply, which the next compare-and-set expects; nil if there was none.
	latest atomic.Pointer[pb.Memory]
}

func (m *memories) probe(ctx context.Context, c *client) error {
	return c.probe(ctx, m.put(c.unique(), "probe", nil))
}

func (*memories) prepare(context.Context, *client, string) error { return nil }

func (m *memories) change(c *client, key string) call {
	sent := check.Register{Key: key, Value: new(c.unique())}
	switch c.random.IntN(6) {
	case 0:
		remove := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			_, err := graphgrpc.NewMemoryServiceClient(conn).Delete(ctx, memoryRef(key), o...)
			return nil, err
		}
		return registerCall(check.MemoryPrefix+check.RegisterDelete, "Delete", check.Register{Key: key}, remove)
	case 1:
		return registerCall(check.MemoryPrefix+check.RegisterWrite, "Put", sent, m.put(key, *sent.Value, nil))
	}
	f, version := check.RegisterCreate, int64(0)
	if latest := m.latest.Load(); latest.GetKey() == key {
		f = check.RegisterCAS
		version = latest.Version
		sent.From = latest.Text
	}
	w := registerCall(check.MemoryPrefix+f, "Put", sent, m.put(key, *sent.Value, &version))
	w.refusals = append(w.refusals, codes.Aborted)
	return w
}

func memoryRef(key string) *pb.MemoryRef { return &pb.MemoryRef{Namespace: []string{key}, Key: key} }

func (m *memories) put(key, text string, ifVersion *int64) over {
	return func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		request := &pb.PutMemoryRequest{Namespace: []string{key}, Key: key, Text: text, IfVersion: ifVersion}
		reply, err := graphgrpc.NewMemoryServiceClient(conn).Put(ctx, request, o...)
		if err != nil {
			return nil, err
		}
		return m.observe(key, reply), nil
	}
}

func (m *memories) reads(key string) []call {
	get := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		reply, err := graphgrpc.NewMemoryServiceClient(conn).Get(ctx, memoryRef(key), o...)
		return m.observe(key, reply), err
	}
	list := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		reply, err := graphgrpc.NewMemoryServiceClient(conn).List(ctx, &pb.ListMemoriesRequest{Namespace: []string{key}}, o...)
		got := check.Register{Key: key}
		for _, memory := range reply.GetMemories() {
			got = m.observe(key, memory)
		}
		got.Count = len(reply.GetMemories())
		return got, err
	}
	f, asked := check.MemoryPrefix+check.RegisterRead, check.Register{Key: key}
	return []call{registerCall(f, "Get", asked, get), registerCall(f, "List", asked, list)}
}

func (m *memories) observe(key string, memory *pb.Memory) check.Register {
	m.latest.Store(memory)
	if memory == nil {
		return check.Register{Key: key}
	}
	return check.Register{Key: key, Value: &memory.Text, Version: memory.Version}
}
