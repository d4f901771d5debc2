package rpc

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/admission"
)

// Fleet is the plugins of all members, as PluginService needs them. Names have been checked for their length. Errors are *[graph.Error]s,
// [*LogError]s and those of contexts.
type Fleet interface {
	List(context.Context) (*pb.ListPluginsResponse, error)
	Show(ctx context.Context, name string) (*pb.Plugin, error)
	Enable(context.Context, *pb.EnablePluginRequest) (*pb.Plugin, error)
	Disable(ctx context.Context, name string) (*pb.Plugin, error)
	Configure(ctx context.Context, name string, settings *pb.PluginSettings) (*pb.Plugin, error)
	Reload(context.Context) (*pb.ReloadPluginsResponse, error)
	Install(ctx context.Context, module []byte) (*pb.Plugin, error)
	Remove(ctx context.Context, name string) error
	// Settled waits until the plugins of this node are those that the state which it has applied wants.
	Settled(context.Context) error
}

// pluginAdmin is PluginService.
type pluginAdmin struct {
	graphgrpc.UnimplementedPluginServiceServer
	fleet Fleet
	// installing counts the modules that come in.
	installing atomic.Int64
}

// maxInstalls is how many modules a node takes at a time: it holds each in memory.
const maxInstalls = 2

// checkPluginName refuses what cannot be meant for the name of a plugin.
func checkPluginName(name string) error {
	if name == "" || len(name) > graph.MaxPluginNameBytes {
		return graph.Invalidf("name", "has %d bytes, 1 to %d; see which plugins there are with List", len(name), graph.MaxPluginNameBytes)
	}
	return nil
}

func (p *pluginAdmin) List(ctx context.Context, _ *pb.ListPluginsRequest) (*pb.ListPluginsResponse, error) {
	return p.fleet.List(ctx)
}

func (p *pluginAdmin) Show(ctx context.Context, req *pb.ShowPluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.fleet.Show(ctx, req.GetName())
}

func (p *pluginAdmin) Enable(ctx context.Context, req *pb.EnablePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.fleet.Enable(ctx, req)
}

func (p *pluginAdmin) Disable(ctx context.Context, req *pb.DisablePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.fleet.Disable(ctx, req.GetName())
}

func (p *pluginAdmin) Configure(ctx context.Context, req *pb.ConfigurePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.fleet.Configure(ctx, req.GetName(), req.GetSettings())
}

func (p *pluginAdmin) Reload(ctx context.Context, _ *pb.ReloadPluginsRequest) (*pb.ReloadPluginsResponse, error) {
	return p.fleet.Reload(ctx)
}

// Install gathers a module, and takes no more than one may have.
func (p *pluginAdmin) Install(stream grpc.ClientStreamingServer[pb.InstallPluginRequest, pb.Plugin]) error {
	defer p.installing.Add(-1)
	if p.installing.Add(1) > maxInstalls {
		return admission.ErrOverBudget
	}
	var module []byte
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if module = append(module, req.GetPart()...); len(module) > graph.MaxModuleBytes {
			return graph.Invalidf("part", "the module has more than %d bytes", graph.MaxModuleBytes)
		}
	}
	installed, err := p.fleet.Install(stream.Context(), module)
	if err != nil {
		return err
	}
	return stream.SendAndClose(installed)
}

func (p *pluginAdmin) Remove(ctx context.Context, req *pb.RemovePluginRequest) (*pb.RemovePluginResponse, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return &pb.RemovePluginResponse{}, p.fleet.Remove(ctx, req.GetName())
}
