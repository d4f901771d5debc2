package rpc

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
)

// memoryService implements MemoryService. Its reads are in memory_reads.go.
type memoryService struct {
	graphgrpc.UnimplementedMemoryServiceServer
	*Server
}

// Put creates or replaces a memory.
func (m *memoryService) Put(ctx context.Context, req *pb.PutMemoryRequest) (*pb.Memory, error) {
	stored, err := m.newMemoryWrite(ctx, req).run(&pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{req}})
	if err != nil {
		return nil, renameField(err, "puts[0].", "")
	}
	return stored[0], nil
}

// Delete deletes a memory that exists.
func (m *memoryService) Delete(ctx context.Context, req *pb.MemoryRef) (*emptypb.Empty, error) {
	w := m.newMemoryWrite(ctx, req)
	w.ifNothing = memory.NotFound(req.GetId())
	_, err := w.run(&pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{req}})
	return &emptypb.Empty{}, renameField(err, "deletes[0].", "")
}

// Batch changes memories, all or none.
func (m *memoryService) Batch(ctx context.Context, req *pb.BatchMemoriesRequest) (*pb.BatchMemoriesResponse, error) {
	stored, err := m.newMemoryWrite(ctx, req).run(req)
	return &pb.BatchMemoriesResponse{Memories: stored}, err
}

// A memoryWrite connects one batch to the plugins, the store and the log.
type memoryWrite struct {
	*write
	ctx context.Context
	// ifNothing, if not nil, is the refusal of a batch that would write nothing.
	ifNothing error
	// hooks is set if plugins are active.
	hooks *memoryHooks
}

func (s *Server) newMemoryWrite(ctx context.Context, req proto.Message) *memoryWrite {
	return &memoryWrite{write: s.newWrite(ctx, req, 0), ctx: ctx}
}

// run returns the memories of the puts.
func (w *memoryWrite) run(req *pb.BatchMemoriesRequest) (stored []*pb.Memory, err error) {
	b, err := memory.NewBatch(req, newID)
	if err != nil {
		return nil, err
	}
	done, replayed, err := w.lookupResult(w.ctx)
	if err == nil && !replayed {
		if err = w.prepare(b); err == nil {
			done, err = w.commitBatch(b)
		}
	}
	for _, n := range done.Nodes {
		stored = append(stored, memory.Of(n))
	}
	return stored, err
}

// prepare waits until the node can take the batch, and passes its values to the plugins.
func (w *memoryWrite) prepare(b *memory.Batch) error {
	s, ctx := w.server, w.ctx
	if err := s.awaitBootstrap(ctx); err != nil {
		return err
	}
	if err := s.requireLevel2(ctx, "storing memories"); err != nil {
		return err
	}
	if active, err := s.hasActivePlugins(ctx); err != nil || !active {
		return err
	}
	w.hooks = s.newMemoryHooks(ctx, callerOf(ctx))
	for _, put := range b.Puts {
		var err error
		if put.SubjectDigests, err = w.hooks.beforePut(put.Memory, &plugin.Record{}, put.Path); err != nil {
			return err
		}
	}
	return nil
}

// commitBatch plans and commits until no concurrent write intervenes. Of two conflicting plans one always commits.
func (w *memoryWrite) commitBatch(b *memory.Batch) (fsm.Result, error) {
	s, ctx := w.server, w.ctx
	if err := s.retryUntilLeader(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, 0) }); err != nil {
		return fsm.Result{}, err
	}
	var names []conversation
	for _, name := range b.Names() {
		names = append(names, conversation{w.tenant, "\x00memory " + name})
	}
	unlock, err := s.conversations.lock(ctx, names)
	if err != nil {
		return fsm.Result{}, err
	}
	defer unlock()
	for ctx.Err() == nil {
		records, err := w.plan(b)
		if err != nil {
			// An earlier attempt of this request may have committed meanwhile, and be the cause.
			if done, replayed, failed := w.lookupResult(ctx); failed != nil || replayed {
				return done, failed
			}
			return fsm.Result{}, err
		}
		c := writeRecordsCommand(records)
		encoded, err := w.encode(ctx, c)
		if err != nil {
			return fsm.Result{}, err
		}
		done, err := w.commit(ctx, c, encoded)
		if isPlanStale(err) { // a proposal returns after its apply, so the next snapshot has the other write
			continue
		}
		if err == nil && w.hooks != nil && !done.Replayed {
			w.hooks.afterCommit(records, done.Nodes, len(encoded))
		}
		return done, err
	}
	return fsm.Result{}, ctx.Err()
}

func (w *memoryWrite) plan(b *memory.Batch) (*logpb.WriteRecords, error) {
	st, err := w.server.openSnapshot(w.ctx)
	if err != nil {
		return nil, err
	}
	records, err := memory.Plan(memory.State{View: st.lookupView(), Now: w.server.cfg.Clock(), SubjectsOf: st.subjectsOf}, b)
	st.Close()
	switch {
	case err != nil:
		return nil, err
	case w.ifNothing != nil && len(records.Writes) == 0:
		return nil, w.ifNothing
	case w.hooks != nil:
		return records, w.hooks.beforeDeletes(records)
	}
	return records, nil
}

func writeRecordsCommand(records *logpb.WriteRecords) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_WriteRecords{WriteRecords: records}}
}

func isPlanStale(err error) bool {
	var refusal *graph.Error
	return errors.As(err, &refusal) && refusal.Reason == graph.ReasonPlanStale
}

// expireMemories deletes the expired memories of every tenant. Reads skip them until then.
func (s *Server) expireMemories(ctx context.Context) error {
	tenants, err := s.tenants.Get()
	if err != nil || !s.atLevel2() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, expiryInterval)
	defer cancel()
	for _, entry := range tenants.All() {
		err = errors.Join(err, s.expireMemoriesOf(ctx, graph.Tenant(entry.Row.Id)))
	}
	return err
}

func (s *Server) expireMemoriesOf(ctx context.Context, t graph.Tenant) error {
	for {
		rows, err := s.indexer.Read(ctx, memory.Name, t)
		if err != nil {
			return err
		}
		removal, err := memory.RemoveExpired(rows, s.cfg.Clock())
		if rows.Close(); err != nil || len(removal.Writes) == 0 {
			return err
		}
		// If another node does the same, or a put renews a memory, the command is refused and the next one differs.
		if _, err := s.proposeInternal(ctx, t, writeRecordsCommand(&removal.WriteRecords)); err != nil && !isPlanStale(err) {
			return err
		}
	}
}
