package score

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strconv"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A put is one score of a request.
type put struct {
	id             string
	keepsRetention bool
	// subjects are the metadata of its origin before the plugins saw them.
	subjects map[string]string
	// node has passed the plugins.
	node *pb.Node
	// shown is the score that was committed.
	shown *pb.Score
	// refusal concerns this score alone.
	refusal error
}

// Store stores scores in order. After an error some may be stored.
func Store(ctx context.Context, t *txn.Txn, scores []*pb.Score) (results []*pb.ScoreResult, err error) {
	puts, err := write(ctx, t, scores)
	if err == nil && t.Replayed != nil {
		err = t.View(func(snap *txn.Snapshot) error { return refuseAbsent(snap, puts) })
	}
	for _, p := range puts {
		result := &pb.ScoreResult{Id: p.id, AwaitsRestoreOf: p.shown.GetAwaitsRestoreOf()}
		if p.refusal != nil {
			result.Error = p.refusal.Error()
		}
		results = append(results, result)
	}
	return results, err
}

// refuseAbsent marks the scores of a replayed batch that are not stored as refused. The log does not keep the refusals
// of the first attempt.
func refuseAbsent(snap *txn.Snapshot, puts []*put) error {
	for _, p := range puts {
		found, err := under(snap.Graph, "id", p.id)
		if err != nil {
			return err
		}
		if len(found) == 0 && p.refusal == nil {
			p.refusal = errors.New("the first attempt of this request refused the score, or it was deleted since")
		}
	}
	return nil
}

// write validates, screens and commits scores. It returns a put for each, also with an error.
func write(ctx context.Context, t *txn.Txn, scores []*pb.Score) (puts []*put, err error) {
	for i, req := range scores {
		puts = append(puts, newPut(txn.CallOf(ctx), req, i))
	}
	if t.Replayed != nil {
		return puts, nil
	}
	var accepted []*put
	for _, p := range puts {
		if err := p.screen(t); err != nil {
			return puts, err
		}
		if p.refusal == nil {
			accepted = append(accepted, p)
		}
	}
	return puts, commit(t, accepted)
}

func newPut(call *txn.Call, req *pb.Score, index int) *put {
	p := &put{id: req.Id, keepsRetention: req.KeepsRetention}
	p.node, p.refusal = newNode(req)
	switch {
	case p.id != "" || p.refusal != nil:
	case call.IdempotencyKey != "": // a retry replaces what a partly committed batch has stored
		p.id = stored.DerivedID("score", call.Method, call.IdempotencyKey, strconv.Itoa(index), req.Name,
			req.ResponseId, req.CallId, req.TraceId, req.SpanId, req.SessionId, req.SessionKey, req.RunId)
	default:
		p.id = txn.NewID()
	}
	s := p.node.Recording.GetScore()
	s.Id, s.WrittenBy = p.id, call.CredentialID()
	p.subjects = maps.Clone(p.node.Recording.Origin.GetMetadata())
	return p
}

func (p *put) screen(t *txn.Txn) (err error) {
	if p.refusal != nil {
		return nil
	}
	p.node.SessionId = uuid.Nil.String() // plugins see each text as a prompt, which must name a session
	p.refusal, err = t.Screen(p.node, false)
	p.node.SessionId = ""
	p.refusal = cmp.Or(p.refusal, checkTexts(p.node.Recording.GetScore()))
	return err
}

// commit stores scores in as few commands as their sizes and repeated ids allow.
func commit(t *txn.Txn, puts []*put) error {
	for len(puts) > 0 {
		done := 0
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			planner, ids := record.NewScorePlanner(t, snap), map[string]bool{}
			view := recorded.WithRemnants(snap.Graph)
			for done = 0; done < len(puts) && !planner.Full() && !ids[puts[done].id]; done++ {
				ids[puts[done].id] = true
				if err := puts[done].plan(planner, snap, view, done); err != nil {
					return nil, err
				}
			}
			plan, err := planner.Plan()
			plan.Final = done == len(puts)
			return plan, err
		})
		if err != nil {
			return err
		}
		puts = puts[done:]
	}
	return nil
}

// plan plans the score at an index within its commit. It adds index nanoseconds to the creation time, which keeps the
// order; see order.go.
func (p *put) plan(planner *record.ScorePlanner, snap *txn.Snapshot, view *remnants.View, index int) (err error) {
	planned := proto.CloneOf(p.node)
	r := planned.Recording
	r.SubjectDigests = snap.Digester().Dropped(p.subjects, r.Origin.Metadata)
	s := r.GetScore()
	s.CreatedAt = timestamppb.New(snap.Now.Add(time.Duration(index)))
	s.UpdatedAt = s.CreatedAt
	s.Timestamp = cmp.Or(s.Timestamp, timestamppb.New(snap.Now))
	if s.RunId != "" {
		s.RunId, p.refusal = resolveRun(snap.Graph, s.RunId)
		if p.refusal != nil {
			return nil
		}
		r.Origin.SourceIds = []string{stored.RunNodeID(s.RunId)}
	}
	planner.KeepsRetention = p.keepsRetention
	p.refusal = planner.Put(planned, p.subjects[stored.SessionKeyMetadata])
	if p.refusal == nil {
		p.shown, err = presentWithTarget(view, planned)
	}
	return err
}
