package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

// Errors of RegistryService.
var (
	ErrNoRegistry   = errors.New("no model registry is configured on this node; set --registry-url")
	ErrRegistryDown = errors.New("the model registry is unavailable")
)

// Registry is the model registry, as RegistryService needs it.
type Registry struct {
	Client *registry.Client
	// Behind returns the number of events that have not been sent to the registry yet.
	Behind func() (uint64, error)
}

// RegistryService implements the gRPC service of that name.
type RegistryService struct {
	graphgrpc.UnimplementedRegistryServiceServer
	*Registry // nil for none
}

func (r *RegistryService) Status(ctx context.Context, _ *pb.RegistryStatusRequest) (*pb.RegistryStatusResponse, error) {
	if r.Registry == nil {
		return nil, ErrNoRegistry
	}
	behind, err := r.Behind()
	if err != nil {
		return nil, err
	}
	s := &pb.RegistryStatusResponse{Healthy: true, Behind: behind}
	if err := r.Client.Health(ctx); err != nil {
		s.Healthy = false
		s.Problem = err.Error()
	}
	return s, ctx.Err()
}

func (r *RegistryService) Model(ctx context.Context, req *pb.RegistryModelRequest) (*pb.RegistryModel, error) {
	if req.GetModelId() == "" || len(req.GetModelId()) > graph.MaxNameBytes {
		return nil, graph.Invalidf("model_id", "has %d bytes, must be 1 to %d", len(req.GetModelId()), graph.MaxNameBytes)
	}
	if r.Registry == nil {
		return nil, ErrNoRegistry
	}
	m, err := r.Client.Model(ctx, req.GetModelId())
	if errors.Is(err, registry.ErrNoModel) {
		return nil, notFoundInRegistry("model", req.GetModelId())
	}
	if err != nil {
		return nil, registryError(ctx, err)
	}
	p := m.Parameters
	return &pb.RegistryModel{
		ModelId: m.ModelID, Version: m.Version, Provider: m.Provider, Temperature: p.Temperature, MaxTokens: p.MaxTokens, TopP: p.TopP,
		FrequencyPenalty: p.FrequencyPenalty, PresencePenalty: p.PresencePenalty, AskedAt: timestamppb.New(m.Asked), Stale: m.Stale,
	}, nil
}

func (r *RegistryService) Usage(ctx context.Context, req *pb.RegistryUsageRequest) (*pb.RegistryUsage, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if r.Registry == nil {
		return nil, ErrNoRegistry
	}
	u, err := r.Client.Usage(ctx, id)
	var refused *outbound.StatusError
	if errors.As(err, &refused) && refused.Status == http.StatusNotFound {
		return nil, notFoundInRegistry("session", id)
	}
	if err != nil {
		return nil, registryError(ctx, err)
	}
	return &pb.RegistryUsage{SessionId: id, PromptTokens: u.PromptTokens, CompletionTokens: u.CompletionTokens, TotalTokens: u.TotalTokens}, nil
}

func notFoundInRegistry(kind, name string) error {
	return &graph.Error{
		Kind: graph.NotFound, Message: fmt.Sprintf("%s %q not found in the registry", kind, name),
		ResourceType: kind, ResourceName: name,
	}
}

// registryError returns the context's error if the call has ended, and otherwise attributes err to the registry.
func registryError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", ErrRegistryDown, err)
}
