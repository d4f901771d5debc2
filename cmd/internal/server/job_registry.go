package server

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// registryJob names the job that reports to the model registry. The name is replicated state: never change it.
const registryJob = "registry"

// newRegistryJob returns the job that reports sessions and token usage to the model registry.
func newRegistryJob(node *cluster.Node, client *registry.Client, logger hclog.Logger) jobs.Job {
	sync := registry.NewSync(client, registrySessions{node.Machine(), nodeapi.NewLog(node)}, logger)
	return jobs.Job{Name: registryJob, Deliver: func(ctx context.Context, events []jobs.Event) error {
		converted := make([]*pb.Event, len(events))
		for i, e := range events {
			converted[i] = rpc.EventOf(e.Lineage, e.Key, e.Stored)
		}
		return sync.Deliver(ctx, converted)
	}}
}

// registrySessions gives the registry job access to sessions. A local read is fresh enough: the leader has applied
// every event that it delivers.
type registrySessions struct {
	machine *fsm.Machine
	log     jobs.Log
}

func (b registrySessions) Beginning(_ context.Context, sessionID string) (*registry.Beginning, error) {
	snap := b.machine.Store().Snapshot()
	defer snap.Close()
	return registry.ReadBeginning(snap.View(graph.DefaultTenant), sessionID)
}

// Annotate adds metadata to a session. It ignores a refusal: a session that is deleted, archived, on legal hold or at
// its metadata limit stays as it is.
func (b registrySessions) Annotate(ctx context.Context, sessionID string, metadata map[string]string) error {
	id := fsm.MintRequestID(time.Now(), rand.Reader)
	annotate := &logpb.AnnotateSession{SessionId: sessionID, Metadata: metadata}
	command, err := fsm.EncodeCommand(&logpb.Command{
		Tenant: uint32(graph.DefaultTenant), RequestId: id, Fingerprint: id,
		Operation: &logpb.Command_AnnotateSession{AnnotateSession: annotate},
	})
	if err == nil {
		_, err = b.log.Propose(ctx, command)
	}
	return err
}
