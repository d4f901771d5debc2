package rpc

import (
	"cmp"
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// workClasses lists the writes whose work grows with their request.
var workClasses = map[string]admission.Class{
	exportTraces:  admission.Batch,
	exportLogs:    admission.Batch,
	exportMetrics: admission.Batch,

	graphgrpc.CallService_RecordCalls_FullMethodName:             admission.Batch,
	graphgrpc.DatasetService_AddItems_FullMethodName:             admission.Batch,
	graphgrpc.GraphTransferService_Import_FullMethodName:         admission.Batch,
	graphgrpc.MemoryGraphService_BatchCreateNodes_FullMethodName: admission.Batch,
	graphgrpc.MemoryService_Batch_FullMethodName:                 admission.Batch,
	graphgrpc.ScoreService_Batch_FullMethodName:                  admission.Batch,

	graphgrpc.CallService_RecordCall_FullMethodName: admission.Single,
	graphgrpc.CheckpointService_Put_FullMethodName:  admission.Single,
	graphgrpc.DatasetService_PutItem_FullMethodName: admission.Single,
	graphgrpc.DatasetService_PutRun_FullMethodName:  admission.Single,
	graphgrpc.TraceService_PutMedia_FullMethodName:  admission.Single,
}

func isQueued(fullMethod string) bool { return workClasses[fullMethod] != admission.Unqueued }

// scheduleWork makes the requests of a call wait for their turn before they are decoded.
func (s *Server) scheduleWork(ctx context.Context, c *call, next chain) error {
	if !isQueued(c.fullMethod) {
		return next.run(ctx, c)
	}
	ctx, done := c.Ticket.Schedule(ctx, s.queueTenant(ctx, c), workClasses[c.fullMethod])
	defer done()
	if c.stream != nil {
		c.stream.ServerStream = c.Ticket.QueueMessages(c.stream.ServerStream)
	}
	return next.run(ctx, c)
}

// queueTenant names the tenant whose share a call uses. It needs no leader, and leaves refusals to the stage "tenant".
func (s *Server) queueTenant(ctx context.Context, c *call) string {
	if names := metadata.ValueFromIncomingContext(ctx, keyTenant); len(names) > 0 && c.Identity.Role >= auth.Operator {
		return names[0]
	}
	if c.Identity.TenantID != 0 {
		if row, err := s.tenants.RowByID(c.Identity.TenantID); err == nil {
			return row.Name
		}
	}
	return cmp.Or(c.Identity.TenantName, graph.DefaultTenantName)
}
