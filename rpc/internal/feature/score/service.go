package score

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	AwaitConsistency(context.Context) error
	BeginRead(context.Context) (*txn.Snapshot, error)
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	TimeRead() func()
}

// Service implements ScoreService. Its reads are in list.go and sources.go.
type Service struct {
	graphgrpc.UnimplementedScoreServiceServer
	Graph Graph
	// Sessions, if not nil, saves lists from scanning for the sessions that they select.
	Sessions selection.Index
	// Index, if not nil, saves Sources from reading each scored answer and its inputs from the graph.
	Index *usage.Service
}

const maxBatch = 1000

// Put stores a score.
func (s *Service) Put(ctx context.Context, req *pb.Score) (*pb.Score, error) {
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	puts, err := write(ctx, t, []*pb.Score{req})
	if err = cmp.Or(err, puts[0].refusal); err != nil {
		return nil, err
	}
	if t.Replayed != nil { // the score may have moved to another node since the first attempt
		return s.replay(ctx, puts[0].id)
	}
	return puts[0].shown, nil
}

// replay answers the retry of a put with the score as it is now.
func (s *Service) replay(ctx context.Context, id string) (*pb.Score, error) {
	score, err := s.Get(ctx, &pb.ScoreRequest{Id: id})
	if errors.Is(err, graph.NotFound) {
		err = &graph.Error{
			Kind: graph.NotFound, Reason: graph.ReasonResultDeleted, ResourceType: "score", ResourceName: id,
			Message: "the request took effect, but its score " + id + " has been deleted since",
		}
	}
	return score, err
}

// Batch stores several scores.
func (s *Service) Batch(ctx context.Context, req *pb.BatchScoresRequest) (*pb.BatchScoresResponse, error) {
	if len(req.Scores) > maxBatch {
		return nil, graph.Invalidf("scores", "has %d entries, at most %d", len(req.Scores), maxBatch)
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	results, err := Store(ctx, t, req.Scores)
	return &pb.BatchScoresResponse{Results: results}, err
}

// Delete removes a score.
func (s *Service) Delete(ctx context.Context, req *pb.ScoreRequest) (*emptypb.Empty, error) {
	if err := checkID(req.Id); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil || t.Replayed != nil {
		return &emptypb.Empty{}, err
	}
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		p := record.NewScorePlanner(t, snap)
		for _, n := range p.Versions(req.Id) {
			p.Delete(n)
		}
		plan, err := p.Plan()
		if err == nil && len(plan.Steps) == 0 {
			err = notFound(req.Id)
		}
		plan.Final, plan.ShowDeletes = true, true
		return plan, err
	})
	return &emptypb.Empty{}, err
}

func checkID(id string) error {
	if id == "" {
		return graph.Invalidf("id", "is required")
	}
	return checkSizes(maxNameBytes, "id", id)
}

func notFound(id string) error { return stored.NotFound("score", "Score", id) }

// maxRetried bounds the newest waiting scores whose target Expire looks for.
const maxRetried = 1000

// Expire deletes the scores of a tenant that have waited for [recorded.ScoreTTL]. Recording attaches scores at once; this
// also attaches those whose target was imported or restored, or whose node failed after it had recorded the target.
func Expire(ctx context.Context, g Graph, now time.Time) error {
	return AttachRestored(ctx, g, now, "")
}

// AttachRestored is [Expire], and also attaches all scores that have waited for the restore of a session.
func AttachRestored(ctx context.Context, g Graph, now time.Time, sessionID string) error {
	st, err := g.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	due, err := dueScores(st, now)
	late, lateErr := awaitingRestore(st, now, sessionID)
	st.Close()
	due = append(due, late...)
	if err := cmp.Or(err, lateErr); err != nil || len(due) == 0 {
		return err
	}
	t, err := g.Begin(ctx, nil)
	if err != nil {
		return err
	}
	return record.AttachScores(t, due)
}

func dueScores(st *txn.Snapshot, now time.Time) (due []graph.Position, err error) {
	for at, err := range st.Graph.Lookup(0, recorded.WaitingScoresKey()) {
		if err != nil {
			return nil, err
		}
		if len(due) == maxRetried {
			break
		}
		due = append(due, at)
	}
	for n, err := range stored.At(st.Graph, st.Graph.LookupBackward(recorded.WaitingScoresKey(), nil, 0)) {
		if err != nil || now.Sub(n.CreatedAt.AsTime()) < recorded.ScoreTTL {
			return due, err
		}
		due = append(due, n.Record.Position)
	}
	return due, nil
}

// awaitingRestore returns the scores that wait for an archived session. Without an id it returns up to maxRetried
// scores of any session, different ones each minute, so that the scores of deleted archives expire.
func awaitingRestore(st *txn.Snapshot, now time.Time, sessionID string) (all []graph.Position, err error) {
	for at, err := range st.Graph.Lookup(0, recorded.RestoreScoresKey(sessionID)) {
		if err != nil {
			return nil, err
		}
		all = append(all, at)
	}
	if sessionID != "" || len(all) == 0 {
		return all, nil
	}
	chunks := slices.Collect(slices.Chunk(all, maxRetried))
	return chunks[now.Unix()/60%int64(len(chunks))], nil
}
