package admin

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// HealthService implements grpc.health.v1, for Kubernetes and load balancers.
type HealthService struct {
	grpc_health_v1.UnimplementedHealthServer
	// Serving returns why this node cannot serve, or nil.
	Serving func() error
}

// watchInterval is how often Watch polls the serving status.
const watchInterval = 500 * time.Millisecond

// healthServices returns the service names that can be checked; "" is the whole server.
func healthServices() []string {
	return []string{"", graphgrpc.MemoryGraphService_ServiceDesc.ServiceName, graphgrpc.GraphTransferService_ServiceDesc.ServiceName}
}

func (h *HealthService) status(service string) (status grpc_health_v1.HealthCheckResponse_ServingStatus, known bool) {
	for _, name := range healthServices() {
		if name != service {
			continue
		}
		if h.Serving() != nil {
			return grpc_health_v1.HealthCheckResponse_NOT_SERVING, true
		}
		return grpc_health_v1.HealthCheckResponse_SERVING, true
	}
	return grpc_health_v1.HealthCheckResponse_SERVICE_UNKNOWN, false
}

// Check returns the status of one service.
func (h *HealthService) Check(_ context.Context, req *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	status, known := h.status(req.GetService())
	if !known {
		return nil, &graph.Error{Kind: graph.NotFound, Message: "unknown service", ResourceType: "service", ResourceName: req.GetService()}
	}
	return &grpc_health_v1.HealthCheckResponse{Status: status}, nil
}

// List returns the status of all services.
func (h *HealthService) List(context.Context, *grpc_health_v1.HealthListRequest) (*grpc_health_v1.HealthListResponse, error) {
	reply := &grpc_health_v1.HealthListResponse{Statuses: map[string]*grpc_health_v1.HealthCheckResponse{}}
	for _, name := range healthServices() {
		status, _ := h.status(name)
		reply.Statuses[name] = &grpc_health_v1.HealthCheckResponse{Status: status}
	}
	return reply, nil
}

// Watch sends the status at once and whenever it changes. On shutdown it sends NOT_SERVING before the stream ends.
func (h *HealthService) Watch(req *grpc_health_v1.HealthCheckRequest, stream grpc.ServerStreamingServer[grpc_health_v1.HealthCheckResponse]) error {
	ctx := stream.Context()
	lastSent := grpc_health_v1.HealthCheckResponse_UNKNOWN
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		if status, _ := h.status(req.GetService()); status != lastSent {
			lastSent = status
			if err := stream.Send(&grpc_health_v1.HealthCheckResponse{Status: status}); err != nil {
				return err
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			if status, known := h.status(req.GetService()); known && status != lastSent {
				_ = stream.Send(&grpc_health_v1.HealthCheckResponse{Status: status}) // fails if the peer has disconnected
			}
			return context.Cause(ctx)
		}
	}
}
