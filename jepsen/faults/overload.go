package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/overload"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// A connection of exporters joins at this interval until the node refuses a batch, so the load fits the machine.
	exporterInterval = 2500 * time.Millisecond
	maxExporters     = 1000
	// exportersPerConnection is within the server's limit on the streams of a connection.
	exportersPerConnection = 64
	tracesPerBatch         = 40
)

// flood sends a node more spans than it can store, in a new tenant. The node must refuse some batches, acknowledge others,
// and store no trace in part.
func flood(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	tenant := "flood-" + uuid.NewString()[:8]
	conn, err := r.Cluster.Dial(targets[0].Address())
	if err != nil {
		return effect{}, err
	}
	if _, err := graphgrpc.NewTenantServiceClient(conn).Create(ctx, &pb.CreateTenantRequest{Name: tenant}); err != nil {
		return effect{}, errors.Join(err, conn.Close())
	}
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, "memory-graph-tenant", tenant))
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	exporters := &overload.Exporters{Traces: tracesPerBatch}
	if err := saturate(ctx, r.Cluster, targets[0], exporters); err != nil {
		cancel()
		exporters.Stop()
		return effect{}, err
	}
	heal := func(context.Context) error {
		exporters.Stop()
		return nil
	}
	verify := func(context.Context) error {
		defer cancel()
		return exporters.Verify(ctx, conn)
	}
	return effect{holds: nothing, heal: heal, after: verify}, nil
}

// saturate adds exporters until the node refuses a batch, and waits until it has acknowledged another. Their connections
// end with ctx.
func saturate(ctx context.Context, c *cluster.Cluster, node *cluster.Node, exporters *overload.Exporters) error {
	for added := 0; added < maxExporters && exporters.Refusals.Load() == 0; added += exportersPerConnection {
		conn, err := c.Dial(node.Address())
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		for range exportersPerConnection {
			exporters.Add(ctx, conn)
		}
		for start := time.Now(); time.Since(start) < exporterInterval && exporters.Refusals.Load() == 0; {
			if err := workload.Pause(ctx, pollInterval); err != nil {
				return err
			}
		}
	}
	if exporters.Refusals.Load() == 0 {
		return fmt.Errorf("%w: %d exporters got no refusal", ErrNotInForce, maxExporters)
	}
	waiting, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	acknowledged := &exporters.Counts[overload.Acknowledged]
	for before := acknowledged.Load(); acknowledged.Load() == before; {
		if err := workload.Pause(waiting, pollInterval); err != nil {
			return fmt.Errorf("the overloaded node acknowledges no batch: %w", err)
		}
	}
	return nil
}
