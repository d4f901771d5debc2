package apitest

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// fakeFleet has one plugin, whose description is the length of the last module installed. It runs no plugins.
type fakeFleet struct {
	rpc.Fleet
	plugin pb.Plugin
	// settled implements Settled; nil returns at once.
	settled func()
}

func (f *fakeFleet) Settled(context.Context) error {
	if f.settled != nil {
		f.settled()
	}
	return nil
}

func (f *fakeFleet) Show(context.Context, string) (*pb.Plugin, error) { return &f.plugin, nil }
func (f *fakeFleet) Remove(_ context.Context, name string) error {
	return stored.NotFound("plugin", "Plugin", name)
}
func (f *fakeFleet) Install(_ context.Context, module []byte) (*pb.Plugin, error) {
	return &pb.Plugin{Name: "installed", Digest: string(module[:3]), Priority: int32(len(module))}, nil
}

func TestPluginService(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.Fleet = &fakeFleet{plugin: pb.Plugin{Name: "guard"}} })
	plugins := graphgrpc.NewPluginServiceClient(r.conn)
	if p, err := plugins.Show(r.ctx(), &pb.ShowPluginRequest{Name: "guard"}); err != nil || p.Name != "guard" {
		t.Errorf("got %v, %v", p, err)
	}
	_, err := plugins.Remove(r.ctx(), &pb.RemovePluginRequest{Name: "other"})
	fixture.RefusedWith(t, err, codes.NotFound, "Plugin not found: other", "")
	_, err = plugins.Enable(r.ctx(), &pb.EnablePluginRequest{})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "name: has 0 bytes, must be 1 to 64; List returns the names", "name")
	install := func(parts ...[]byte) (*pb.Plugin, error) {
		stream, err := plugins.Install(r.ctx())
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			if err := stream.Send(&pb.InstallPluginRequest{Part: part}); err != nil && err != io.EOF {
				t.Fatal(err)
			}
		}
		return stream.CloseAndRecv()
	}
	if p, err := install([]byte("ab"), []byte("cde")); err != nil || p.Digest != "abc" || p.Priority != 5 {
		t.Errorf("got %v, %v", p, err)
	}
	large := make([]byte, graph.MaxModuleBytes/8+1)
	_, err = install(large, large, large, large, large, large, large, large)
	fixture.RefusedWith(t, err, codes.InvalidArgument, "part: the module has more than 16777216 bytes", "part")
}

// lagging returns a node that has not yet applied the enabling of a plugin that refuses everything.
func lagging(t *testing.T) *rig {
	t.Helper()
	guard := on("guard", func(context.Context, *sdk.Call) error { return sdk.Refuse("", "no") })
	host, err := plugin.New(plugin.Options{Timeout: callTimeout})
	if err != nil {
		t.Fatal(err)
	}
	if err := host.Install(guard.source()); err != nil {
		t.Fatal(err)
	}
	host.Follow(nil)
	fixture.CleanUp(t, func() {
		if err := host.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return start(t, func(c *rpc.Config) {
		c.Plugins = host
		c.Fleet = &fakeFleet{settled: func() { host.Follow([]plugin.Setting{{Name: "guard", Enabled: true}}) }}
	})
}

// A plugin that was enabled while this node was offline sees the writes sent to it.
func TestANodeThatLagsLetsNothingPast(t *testing.T) {
	t.Parallel()
	r := lagging(t)
	_, err := r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	fixture.RefusedWith(t, err, codes.FailedPrecondition, "refused by plugin guard: no", "")
	r.log.Set(func() {
		if !slices.Contains(r.log.Stale, txn.MaxSettingsStaleness) {
			t.Errorf("nobody asked how far this node lags: %v", r.log.Stale)
		}
	})
}

// The same holds for queries, and costs no read index beyond the query's own.
func TestANodeThatLagsLetsNoQueryPast(t *testing.T) {
	t.Parallel()
	r := lagging(t)
	_, err := r.Query(r.ctx(), &pb.QueryRequest{})
	fixture.RefusedWith(t, err, codes.FailedPrecondition, "refused by plugin guard: no", "")
	r.log.Set(func() {
		if !slices.Equal(r.log.Stale, []time.Duration{0}) {
			t.Errorf("the log was asked %v, want once for a fresh state", r.log.Stale)
		}
	})
	r = lagging(t)
	stream := must[grpc.ServerStreamingClient[pb.Node]](t)(r.StreamQuery(r.ctx(), &pb.QueryRequest{}))
	_, err = stream.Recv()
	fixture.RefusedWith(t, err, codes.FailedPrecondition, "refused by plugin guard: no", "")
}
