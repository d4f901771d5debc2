package quarantine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
	TimeRead() func()
}

// Service implements QuarantineService.
type Service struct {
	graphgrpc.UnimplementedQuarantineServiceServer
	Graph Graph

	// walks maps a cacheKey to a *cached.
	walks sync.Map
	// refreshing is held while cached walks are changed.
	refreshing sync.Mutex
}

const (
	defaultLimit, maxLimit = 100, 1000
	maxReasonBytes         = 4096
	maxChecked             = 10_000
	// maxQuarantines bounds the quarantines of a tenant, because every recall reads them.
	maxQuarantines = 256
)

func checkLimit(limit int32) error {
	if limit < 0 || limit > maxLimit {
		return graph.Invalidf("limit", "must be 0 to %d, got %d", maxLimit, limit)
	}
	return nil
}

func checkCreate(req *pb.CreateQuarantineRequest) error {
	switch {
	case (req.NodeId == "") == (req.Source == ""):
		return graph.Invalidf("node_id", "or source is required, and not both")
	case len(req.NodeId) > graph.MaxNameBytes:
		return graph.Invalidf("node_id", "is %d bytes, at most %d", len(req.NodeId), graph.MaxNameBytes)
	case len(req.Source) > recorded.MaxDocumentNameBytes:
		return graph.Invalidf("source", "is %d bytes, at most %d", len(req.Source), recorded.MaxDocumentNameBytes)
	case len(req.Reason) > maxReasonBytes:
		return graph.Invalidf("reason", "is %d bytes, at most %d", len(req.Reason), maxReasonBytes)
	case strings.TrimSpace(req.Reason) == "" && !req.DryRun:
		return graph.Invalidf("reason", "is required, except in a dry run")
	case req.PageToken != "" && !req.DryRun:
		return graph.Invalidf("page_token", "needs dry_run: read further pages of a stored quarantine with Get")
	}
	return checkLimit(req.Limit)
}

// read answers a request from one snapshot.
func read[R any](ctx context.Context, g Graph, answer func(*txn.Snapshot) (*R, error)) (*R, error) {
	defer g.TimeRead()()
	st, err := g.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	return answer(st)
}

// Create quarantines a source.
func (s *Service) Create(ctx context.Context, req *pb.CreateQuarantineRequest) (*pb.Quarantine, error) {
	if err := checkCreate(req); err != nil {
		return nil, err
	}
	n := newNode(&pb.StoredQuarantine{Source: req.Source, Reason: req.Reason})
	if req.DryRun {
		return read(ctx, s.Graph, func(st *txn.Snapshot) (*pb.Quarantine, error) {
			w, err := firstWalk(st, n, req)
			if err != nil {
				return nil, err
			}
			n.Id = ""
			return w.page(ctx, st, req.Limit, req.PageToken)
		})
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed == nil {
		if reply, err := s.store(ctx, t, n, req); err != nil || t.Replayed == nil {
			return reply, err
		}
	}
	return s.Get(ctx, &pb.GetQuarantineRequest{Id: txn.FirstNode(*t.Replayed).GetId(), Limit: req.Limit})
}

// store commits a new quarantine with its lists. If the source has one already, it returns that, so that one Delete lifts it.
func (s *Service) store(ctx context.Context, t *txn.Txn, n *pb.Node, req *pb.CreateQuarantineRequest) (reply *pb.Quarantine, err error) {
	n.SessionId = uuid.Nil.String() // plugins see each text as a prompt, which must name a session
	if err := cmp.Or(t.Screen(n, false)); err != nil {
		return nil, err
	}
	n.SessionId = ""
	var existing *pb.Node
	result, err := t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		others, unchanged, err := load(st.Graph, "")
		if err != nil {
			return nil, err
		}
		w, err := firstWalk(st, n, req)
		if err != nil {
			return nil, err
		}
		existing = withSameSource(others, n)
		if existing != nil {
			return &txn.Plan{}, nil
		}
		if len(others) >= maxQuarantines {
			return nil, &graph.Error{Kind: graph.Precondition, Message: fmt.Sprintf(
				"the tenant has %d source quarantines, which is the limit: lift one first", len(others))}
		}
		w.scanned = true
		reply, err = w.page(ctx, st, req.Limit, "")
		steps := append([]*txn.Step{{RecordWrite: txn.Create(n)}}, w.newLists()...)
		s.cacheOf(st, n.Id).walk.Store(w)
		return &txn.Plan{Steps: steps, Keys: unchanged, Final: true, ResultID: n.Id}, err
	})
	if err != nil || t.Replayed != nil {
		return nil, err
	}
	if existing != nil {
		return s.Get(ctx, &pb.GetQuarantineRequest{Id: existing.Id, Limit: req.Limit})
	}
	reply.CreatedAt, reply.WrittenBy = txn.FirstNode(result).GetCreatedAt(), txn.FirstNode(result).GetWrittenBy()
	return reply, nil
}

// withSameSource returns the quarantine that has the source of n, or nil. It compares digests, because names may be masked.
func withSameSource(all []*pb.Node, n *pb.Node) *pb.Node {
	q := n.Recording.GetQuarantine()
	for _, other := range all {
		o := other.Recording.GetQuarantine()
		if bytes.Equal(o.DocumentDigest, q.DocumentDigest) && (len(q.DocumentDigest) > 0 || o.NodeId == q.NodeId) {
			return other
		}
	}
	return nil
}

// firstWalk completes a new quarantine with the source that a request names, and follows it.
func firstWalk(st *txn.Snapshot, n *pb.Node, req *pb.CreateQuarantineRequest) (*walk, error) {
	q := n.Recording.GetQuarantine()
	if req.Source != "" {
		q.DocumentDigest = slices.Concat(recorded.DocumentKeys(st, req.Source)...)
		named, err := documentsNamed(st, req.Source)
		if err != nil {
			return nil, err
		}
		return newWalk(st, n, named[req.Source]...)
	}
	root, err := recorded.FindNode(recorded.WithRemnants(st.Graph), req.NodeId)
	switch {
	case err != nil || root == nil:
		return nil, cmp.Or(err, stored.NotFound("node", "Node", req.NodeId))
	case !provenance.HasContent(root.Type):
		return nil, graph.Invalidf("node_id", "%s is %v, which is no source: name a document, a message, a tool invocation, "+
			"a memory, a template or a session", root.Id, root.Type)
	case root.Type == stored.DocumentType && len(root.Recording.Keys) > 0:
		q.DocumentDigest = root.Recording.Keys[0]
	}
	q.NodeId = root.Id
	return newWalk(st, n)
}

// Get returns a quarantine with a page of what it affects.
func (s *Service) Get(ctx context.Context, req *pb.GetQuarantineRequest) (*pb.Quarantine, error) {
	return read(ctx, s.Graph, func(st *txn.Snapshot) (*pb.Quarantine, error) {
		n, err := find(st.Graph, req.Id)
		if err = cmp.Or(checkLimit(req.Limit), err); err != nil {
			return nil, err
		}
		w, err := newWalk(st, n)
		if err != nil {
			return nil, err
		}
		return w.page(ctx, st, req.Limit, req.PageToken)
	})
}

// List returns all quarantines.
func (s *Service) List(ctx context.Context, _ *emptypb.Empty) (*pb.ListQuarantinesResponse, error) {
	return read(ctx, s.Graph, func(st *txn.Snapshot) (*pb.ListQuarantinesResponse, error) {
		all, _, err := load(st.Graph, "")
		reply := &pb.ListQuarantinesResponse{}
		for _, n := range all {
			w, err := newWalk(st, n)
			if err != nil {
				return nil, err
			}
			reply.Quarantines = append(reply.Quarantines, w.summary())
		}
		return reply, err
	})
}

// Delete lifts a quarantine.
func (s *Service) Delete(ctx context.Context, req *pb.DeleteQuarantineRequest) (*emptypb.Empty, error) {
	t, err := s.Graph.Begin(ctx, req)
	if err != nil || t.Replayed != nil {
		return &emptypb.Empty{}, err
	}
	_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		head, err := find(st.Graph, req.Id)
		if err != nil {
			return nil, err
		}
		lists, unchanged, err := load(st.Graph, req.Id)
		plan := &txn.Plan{Keys: unchanged, Final: true}
		for _, n := range append(lists, head) {
			plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Delete(n.Id)})
		}
		return plan, err
	})
	return &emptypb.Empty{}, err
}

// Check reports which nodes are affected.
func (s *Service) Check(ctx context.Context, req *pb.CheckQuarantineRequest) (*pb.CheckQuarantineResponse, error) {
	if len(req.NodeIds) > maxChecked {
		return nil, graph.Invalidf("node_ids", "has %d entries, at most %d", len(req.NodeIds), maxChecked)
	}
	return read(ctx, s.Graph, func(st *txn.Snapshot) (*pb.CheckQuarantineResponse, error) {
		f, reply := s.NewFilter(st), &pb.CheckQuarantineResponse{QuarantineIds: map[string]string{}}
		for _, id := range req.NodeIds {
			if by := f.quarantineOf(id); by != "" {
				reply.QuarantineIds[id] = by
			} else if f.hasPasted(id) {
				reply.PastedIntoIds = append(reply.PastedIntoIds, id)
			}
		}
		return reply, f.Err()
	})
}
