package admin

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// Fleet manages the plugins of all members, for PluginService. Names have been checked for their length. Errors are
// *[graph.Error]s, *rpc.LogErrors or context errors.
type Fleet interface {
	List(context.Context) (*pb.ListPluginsResponse, error)
	Show(ctx context.Context, name string) (*pb.Plugin, error)
	Enable(context.Context, *pb.EnablePluginRequest) (*pb.Plugin, error)
	Disable(ctx context.Context, name string) (*pb.Plugin, error)
	Configure(ctx context.Context, name string, settings *pb.PluginSettings) (*pb.Plugin, error)
	Reload(context.Context) (*pb.ReloadPluginsResponse, error)
	Install(ctx context.Context, module []byte) (*pb.Plugin, error)
	Remove(ctx context.Context, name string) error
	// Settled waits until the plugins running on this node match the settings in its applied state.
	Settled(context.Context) error
}

// PluginService implements the gRPC service of that name.
type PluginService struct {
	graphgrpc.UnimplementedPluginServiceServer
	Fleet Fleet
	// installing counts the modules being uploaded.
	installing atomic.Int64
}

// maxInstalls bounds concurrent uploads, because each module is held in memory.
const maxInstalls = 2

// checkPluginName refuses an empty or overlong plugin name.
func checkPluginName(name string) error {
	if name == "" || len(name) > graph.MaxPluginNameBytes {
		return graph.Invalidf("name", "has %d bytes, must be 1 to %d; List returns the names", len(name), graph.MaxPluginNameBytes)
	}
	return nil
}

func (p *PluginService) List(ctx context.Context, _ *pb.ListPluginsRequest) (*pb.ListPluginsResponse, error) {
	return p.Fleet.List(ctx)
}

func (p *PluginService) Show(ctx context.Context, req *pb.ShowPluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.Fleet.Show(ctx, req.GetName())
}

func (p *PluginService) Enable(ctx context.Context, req *pb.EnablePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.Fleet.Enable(ctx, req)
}

func (p *PluginService) Disable(ctx context.Context, req *pb.DisablePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.Fleet.Disable(ctx, req.GetName())
}

func (p *PluginService) Configure(ctx context.Context, req *pb.ConfigurePluginRequest) (*pb.Plugin, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return p.Fleet.Configure(ctx, req.GetName(), req.GetSettings())
}

func (p *PluginService) Reload(ctx context.Context, _ *pb.ReloadPluginsRequest) (*pb.ReloadPluginsResponse, error) {
	return p.Fleet.Reload(ctx)
}

// Install receives a module of at most graph.MaxModuleBytes and installs it.
func (p *PluginService) Install(stream grpc.ClientStreamingServer[pb.InstallPluginRequest, pb.Plugin]) error {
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
		module = append(module, req.GetPart()...)
		if len(module) > graph.MaxModuleBytes {
			return graph.Invalidf("part", "the module has more than %d bytes", graph.MaxModuleBytes)
		}
	}
	installed, err := p.Fleet.Install(stream.Context(), module)
	if err != nil {
		return err
	}
	return stream.SendAndClose(installed)
}

func (p *PluginService) Remove(ctx context.Context, req *pb.RemovePluginRequest) (*pb.RemovePluginResponse, error) {
	if err := checkPluginName(req.GetName()); err != nil {
		return nil, err
	}
	return &pb.RemovePluginResponse{}, p.Fleet.Remove(ctx, req.GetName())
}
