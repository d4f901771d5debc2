// Package checkpoint stores the checkpoints of agents, such as LangGraph's, in the sessions of their threads.
//
// Checkpoints and their blobs are opaque: the client decides their format and where to cut a value. See DESIGN.md.
package checkpoint

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
	BeginDerivedRead(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
}

// Service implements CheckpointService.
type Service struct {
	graphgrpc.UnimplementedCheckpointServiceServer
	Graph Graph
	// Restore restores the archived session of a thread, if this node has a vault.
	Restore func(ctx context.Context, sessionID string) error
}

// Put stores blobs and records in the session of a thread.
func (s *Service) Put(ctx context.Context, req *pb.PutCheckpointsRequest) (*pb.PutCheckpointsResponse, error) {
	return withRestore(ctx, s, req, s.put)
}

func (s *Service) put(ctx context.Context, req *pb.PutCheckpointsRequest) (*pb.PutCheckpointsResponse, error) {
	if err := checkPut(req); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	var thread threadSession
	if err == nil && t.Replayed == nil {
		err = inThread(t, req.Thread, func(snap *txn.Snapshot) (_ *txn.Plan, err error) {
			if thread, err = routeThread(t, snap, req); err != nil {
				return nil, err
			}
			return planPut(snap, thread, req)
		})
	}
	if err != nil {
		return nil, err
	}
	if thread.MustMove || thread.KeepDays > 0 {
		_ = s.applyPolicy(ctx, req.Thread, thread) // the put is committed, and a later put applies the policy again
	}
	if t.Replayed != nil {
		thread.Session = txn.FirstNode(*t.Replayed)
	}
	return &pb.PutCheckpointsResponse{SessionId: thread.Session.GetId(), Generation: Generation(thread.Session)}, nil
}

// Delete deletes checkpoints of a thread, or the checkpoints of some runs.
func (s *Service) Delete(ctx context.Context, req *pb.DeleteCheckpointsRequest) (*pb.DeleteCheckpointsResponse, error) {
	return withRestore(ctx, s, req, s.delete)
}

func (s *Service) delete(ctx context.Context, req *pb.DeleteCheckpointsRequest) (*pb.DeleteCheckpointsResponse, error) {
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	threads, err := threadsToDelete(t, req)
	for i := 0; err == nil && i < len(threads); i++ {
		err = inThread(t, threads[i], func(snap *txn.Snapshot) (*txn.Plan, error) { return planDelete(snap, threads[i], req) })
	}
	return &pb.DeleteCheckpointsResponse{}, err
}

// inThread commits a plan while no other request on this node writes to the session of a thread.
func inThread(t *txn.Txn, thread string, plan func(*txn.Snapshot) (*txn.Plan, error)) error {
	unlock, err := t.Lock(thread)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = t.Run(plan)
	return err
}

// List returns a page of checkpoints.
func (s *Service) List(ctx context.Context, req *pb.ListCheckpointsRequest) (*pb.ListCheckpointsResponse, error) {
	return withRestore(ctx, s, req, s.list)
}

func (s *Service) list(ctx context.Context, req *pb.ListCheckpointsRequest) (*pb.ListCheckpointsResponse, error) {
	if req.Thread == "" || req.Namespace == nil {
		// While the index is being built, a scan gives the same answer.
		if snap, rows, err := s.Graph.BeginDerivedRead(ctx, Name); err == nil {
			defer rows.Close()
			return list(snap, rows.Tx, req)
		} else if !errors.Is(err, derived.ErrBehind) && !errors.Is(err, graph.Precondition) {
			return nil, err
		}
	}
	snap, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	return list(snap, nil, req)
}

// GetBlobs returns blobs, and the blobs that they refer to.
func (s *Service) GetBlobs(ctx context.Context, req *pb.GetCheckpointBlobsRequest) (*pb.GetCheckpointBlobsResponse, error) {
	return withRestore(ctx, s, req, s.getBlobs)
}

func (s *Service) getBlobs(ctx context.Context, req *pb.GetCheckpointBlobsRequest) (*pb.GetCheckpointBlobsResponse, error) {
	snap, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer snap.Close()
	return getBlobs(snap, req)
}
