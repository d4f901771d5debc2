package memory

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
	BeginDerivedRead(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
	OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
	TimeRead() func()
	ProposeInternal(context.Context, graph.Tenant, *logpb.Command) (fsm.Result, error)
}

// Service implements MemoryService. Its reads are in reads.go.
type Service struct {
	graphgrpc.UnimplementedMemoryServiceServer
	Graph  Graph
	Search *search.Service
	Clock  func() time.Time
	// IsOnePersons is set if the server serves one person. A recall that names no user then reads every user's data.
	IsOnePersons bool
	// Quarantines may be nil.
	Quarantines *quarantine.Service
	// BeforeDelete, if not nil, is called before memories are deleted or expire, and before a quarantined one is replaced.
	BeforeDelete func(context.Context)
	// Unextracted finds the recent messages of a profile. The field may be nil. The function returns nil if the tenant
	// has no extraction rule for such messages.
	Unextracted func(st *txn.Snapshot, tenant string) UnextractedText
}

// Put creates or replaces a memory.
func (m *Service) Put(ctx context.Context, req *pb.PutMemoryRequest) (*pb.Memory, error) {
	put, err := m.write(ctx, req, &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{req}}, nil)
	if err != nil {
		return nil, txn.RenameField(err, "puts[0].", "")
	}
	return put[0], nil
}

// Delete deletes a memory that exists.
func (m *Service) Delete(ctx context.Context, req *pb.MemoryRef) (*emptypb.Empty, error) {
	_, err := m.write(ctx, req, &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{req}}, NotFound(req.GetId()))
	return &emptypb.Empty{}, txn.RenameField(err, "deletes[0].", "")
}

// DeleteNode deletes a memory for a request of MemoryGraphService. req is that request, by which a retry is recognized.
func (m *Service) DeleteNode(ctx context.Context, req proto.Message, id string) error {
	_, err := m.write(ctx, req, &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{{Id: id}}}, stored.NotFound("node", "Node", id))
	return err
}

// Batch changes memories, all or none.
func (m *Service) Batch(ctx context.Context, req *pb.BatchMemoriesRequest) (*pb.BatchMemoriesResponse, error) {
	put, err := m.write(ctx, req, req, nil)
	return &pb.BatchMemoriesResponse{Memories: put}, err
}

// write commits the batch of a request, and returns the memories of its puts. ifNothing, if not nil, is the refusal of a
// batch that would write nothing.
func (m *Service) write(ctx context.Context, req proto.Message, batch *pb.BatchMemoriesRequest, ifNothing error) (put []*pb.Memory, err error) {
	b, err := NewBatch(batch)
	if err != nil {
		return nil, err
	}
	b.imported = batch.Imported
	if _, single := req.(*pb.PutMemoryRequest); single {
		b.Puts[0].single = true
	}
	if m.BeforeDelete != nil && (len(batch.Deletes) > 0 || m.replacesWithheld(ctx, batch.Puts)) {
		m.BeforeDelete(ctx)
	}
	t, err := m.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	put, err = commit(t, b, ifNothing)
	if txn.HasReason(err, "MEMORY_CHANGED") {
		if err := t.View(func(st *txn.Snapshot) error { return m.checkWithheld(st, batch) }); err != nil {
			return nil, err
		}
	}
	return put, err
}

const lostUserWarning = "user_dropped: the earlier version had a user in its metadata and this one has none, so lists and recall " +
	"by user may miss it; a put keeps the user only if it sends none and has no source of another user"

const keptCuesWarning = "cues_not_stored: the memory exists already, and keeps its cues and basic; to set them, " +
	"send it again with the key %q, which replaces all its metadata and sources"

// memoriesOf returns the memories that result from puts. It warns on those whose ids are in lostUser, and on repeats that
// did not get their cues.
func memoriesOf(done fsm.Result, puts []*Put, lostUser map[string]bool) (all []*pb.Memory) {
	for i, n := range done.Nodes {
		m := stored.Memory(n)
		if lostUser[n.GetId()] {
			m = proto.CloneOf(m) // events share the node
			m.Warnings = []string{lostUserWarning}
		} else if m != nil && i < len(puts) && puts[i].hasOtherCues(m) {
			m = proto.CloneOf(m)
			m.Warnings = []string{fmt.Sprintf(keptCuesWarning, m.Key)}
		}
		all = append(all, m)
	}
	return all
}

// commit passes the values of a batch to the plugins, once, and then plans and commits it.
func commit(t *txn.Txn, b *Batch, ifNothing error) (_ []*pb.Memory, err error) {
	if t.Replayed != nil {
		return memoriesOf(*t.Replayed, nil, nil), nil
	}
	if slices.ContainsFunc(b.Puts, (*Put).inherits) {
		if err := t.View(b.inheritMetadata); err != nil {
			return nil, err
		}
	}
	for _, put := range b.Puts {
		if put.SubjectDigests, err = t.ScreenMemory(put.Memory, put.Path); err != nil {
			return nil, err
		}
	}
	if b.imported {
		if err := checkRemoved(t, b.Puts); err != nil {
			return nil, err
		}
	}
	unlock, err := t.Lock(b.Names()...)
	if err != nil {
		return nil, err
	}
	defer unlock()
	var lostUser map[string]bool
	done, err := t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		p := newPlanner(st)
		lostUser = p.lostUser
		plan, err := p.planBatch(b)
		if err == nil && len(plan.Steps) == 0 {
			err = ifNothing
		}
		return plan, err
	})
	return memoriesOf(done, b.Puts, lostUser), err
}

// Expire deletes the expired memories of a tenant. Reads skip them until then.
func (m *Service) Expire(ctx context.Context) error {
	for {
		_, rows, err := m.Graph.OpenDerived(ctx, Name)
		if err != nil {
			return err
		}
		removal, err := RemoveExpired(rows, m.Clock())
		rows.Close()
		if err != nil || len(removal.Writes) == 0 {
			return err
		}
		if m.BeforeDelete != nil {
			m.BeforeDelete(ctx)
		}
		// If another node does the same, or a put renews a memory, the command is refused and the next one differs.
		_, err = m.Graph.ProposeInternal(ctx, txn.TenantOf(ctx), txn.WriteRecords(&removal.WriteRecords))
		if err != nil && !txn.HasReason(err, graph.ReasonPlanStale) {
			return err
		}
	}
}
