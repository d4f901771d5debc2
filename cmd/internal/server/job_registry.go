package server

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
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
	r := &registryReporter{node: node, client: client, logger: logger, syncs: map[graph.Tenant]*registry.Sync{}}
	return jobs.Job{Name: registryJob, Deliver: r.deliver}
}

// A registryReporter has one registry.Sync for each tenant, because their session ids may coincide.
type registryReporter struct {
	node   *cluster.Node
	client *registry.Client
	logger hclog.Logger
	syncs  map[graph.Tenant]*registry.Sync
}

// deliver reports events tenant by tenant. It drops those of tenants whose deletion has begun.
func (r *registryReporter) deliver(ctx context.Context, events []jobs.Event) error {
	byTenant := map[graph.Tenant][]*pb.Event{}
	for _, e := range events {
		byTenant[e.Tenant] = append(byTenant[e.Tenant], rpc.EventOf(e.Lineage, e.Key, e.Stored))
	}
	for _, t := range slices.Sorted(maps.Keys(byTenant)) {
		row, err := tenantRow(r.node, t)
		if err != nil {
			return err
		}
		if row.GetState() >= logpb.TenantState_TENANT_STATE_DELETING {
			delete(r.syncs, t)
			continue
		}
		if r.syncs[t] == nil {
			sessions := registrySessions{r.node.Machine(), nodeapi.NewLog(r.node), t}
			r.syncs[t] = registry.NewSync(r.client, sessions, r.logger)
			r.syncs[t].ReadNode = sessions.readNode
			r.syncs[t].Tenant = t
		}
		if err := r.syncs[t].Deliver(ctx, byTenant[t]); err != nil {
			return err
		}
	}
	return nil
}

// tenantRow returns the row of a tenant, or nil for `default`.
func tenantRow(node *cluster.Node, t graph.Tenant) (*logpb.Tenant, error) {
	snap := node.Machine().Store().Snapshot()
	defer snap.Close()
	return snap.Tenant(t)
}

// registrySessions gives the registry job access to sessions. A local read is fresh enough: the leader has applied
// every event that it delivers.
type registrySessions struct {
	machine *fsm.Machine
	log     jobs.Log
	tenant  graph.Tenant
}

func (b registrySessions) Beginning(_ context.Context, sessionID string) (*registry.Beginning, error) {
	snap := b.machine.Store().Snapshot()
	defer snap.Close()
	return registry.ReadBeginning(snap.View(b.tenant), sessionID)
}

func (b registrySessions) readNode(id string) (*pb.Node, *logpb.StoredEvent, error) {
	snap := b.machine.Store().Snapshot()
	defer snap.Close()
	rec, found, err := snap.View(b.tenant).NodeByID(id)
	if err != nil || !found {
		return nil, nil, err
	}
	n, err := rec.Node()
	if err != nil {
		return nil, nil, err
	}
	row, found, err := snap.Event(store.EventKey{Revision: rec.Created, Ordinal: rec.Ordinal})
	if err != nil || !found {
		return n, nil, err
	}
	created := &logpb.StoredEvent{}
	if err := proto.Unmarshal(row.Body, created); err != nil || created.NodeId != id {
		return n, nil, err
	}
	return n, created, nil
}

// Annotate adds metadata to a session. It ignores a refusal: a session that is deleted, archived, on legal hold or at
// its metadata limit stays as it is.
func (b registrySessions) Annotate(ctx context.Context, sessionID string, metadata map[string]string) error {
	id := fsm.MintRequestID(time.Now(), rand.Reader)
	annotate := &logpb.AnnotateSession{SessionId: sessionID, Metadata: metadata}
	command, err := fsm.EncodeCommand(&logpb.Command{
		Tenant: uint32(b.tenant), RequestId: id, Fingerprint: id,
		Operation: &logpb.Command_AnnotateSession{AnnotateSession: annotate},
	})
	if err == nil {
		_, err = b.log.Propose(ctx, command)
	}
	return err
}
