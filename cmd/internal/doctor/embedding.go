package doctor

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// maxVectorTenants bounds the tenants whose vectors are checked. Each costs a request to the endpoint.
	maxVectorTenants = 20
	vectorsManual    = `see "Vectors" in docs/memory/memory.md`
)

func (d *doctor) embedding(context.Context) []Finding {
	if d.node.vectors.Status != "" {
		return one(d.node.vectors)
	}
	settings, _ := d.Config.Embedding.Endpoint() // they are valid
	if settings.IsLocal() {
		return one(localFilesFinding(settings.LocalDir, settings.CheckLocalFiles()))
	}
	if !settings.IsOn() {
		return one(found(Warn, "no embedding endpoint is configured, so Recall finds a memory only by its words").
			fix("set --local-embeddings, or set --embedding-url and --embedding-model; " + vectorsManual))
	}
	return one(found(Skipped, "this check needs a running node, a leader and an operator's key"))
}

// localFilesFinding describes the files of the local model, for a node that cannot be asked.
func localFilesFinding(dir string, err error) Finding {
	switch {
	case err == nil:
		return found(OK, "the local model's files are in %s", dir)
	case errors.Is(err, fs.ErrNotExist):
		return found(Warn, "%s lacks the local model, so Recall finds a memory only by its words", dir).
			fix("start the node, which downloads it, or copy the files there; " + vectorsManual)
	}
	return found(Warn, "the local model cannot be used: %v", err).fix(vectorsManual)
}

// checkVectors asks a node to test its endpoint against the stored vectors. The finding is empty if the node cannot.
func checkVectors(ctx context.Context, conn *grpc.ClientConn) Finding {
	list, err := graphgrpc.NewTenantServiceClient(conn).List(ctx, &pb.ListTenantsRequest{})
	if err != nil {
		return Finding{}
	}
	tenants := slices.DeleteFunc(list.Tenants, func(t *pb.Tenant) bool { return t.State != "active" })
	for _, tenant := range tenants[:min(len(tenants), maxVectorTenants)] {
		ctx := metadata.AppendToOutgoingContext(ctx, "memory-graph-tenant", tenant.Name)
		// The namespace keeps users' memories out of the reply. The check covers the whole tenant.
		req := &pb.ListMemoriesRequest{Namespace: []string{"doctor-probe"}, Limit: 1, CheckVectors: true}
		reply, err := graphgrpc.NewMemoryServiceClient(conn).List(ctx, req)
		if err != nil {
			return found(Skipped, "cannot check the vectors of tenant %s: %v", tenant.Name, err)
		}
		if reply.VectorProblem != "" {
			return found(Warn, "%s", reply.VectorProblem).fix(vectorsManual)
		}
	}
	return found(OK, "the embedding model answers, and its vectors fit the stored ones")
}
