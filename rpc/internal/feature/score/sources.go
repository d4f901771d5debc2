package score

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	defaultSources = 20
	maxAnswers     = 10_000
	maxLabels      = 100
)

// clocks are the values of time_of.
var clocks = map[string]usage.Clock{"": usage.TimeOfScore, "score": usage.TimeOfScore, "call": usage.TimeOfCall}

// Sources compares what the low-scored answers were given with what the others were given.
func (s *Service) Sources(ctx context.Context, req *pb.ScoreSourcesRequest) (*pb.ScoreSourcesResponse, error) {
	if err := checkSources(req); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	scores := &pb.ListScoresRequest{}
	selection.Copy(scores, req)
	f, err := s.openFilter(ctx, scores)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	scale, err := recorded.ScoreScale(f.Scope.View, req.Name, scoring.Overrides{Below: req.Below, Above: req.Above, BadLabels: req.Labels})
	if err != nil {
		return nil, err
	}
	set := newAnswerSet(f, scale, clocks[req.TimeOf])
	set.withSessions = req.WithSessionScores
	if s.Index != nil && f.selected.SessionID == "" && len(f.selected.Metadata) == 0 {
		reply, err := s.compareIndexed(ctx, set, req)
		if !errors.Is(err, derived.ErrBehind) {
			return reply, err
		}
	}
	if err := set.readGraph(); err != nil {
		return nil, err
	}
	return compare(set, req, inputReader{InputReader: provenance.NewInputReader(f.Scope.View)})
}

func (s *Service) compareIndexed(ctx context.Context, set *answerSet, req *pb.ScoreSourcesRequest) (reply *pb.ScoreSourcesResponse, err error) {
	err = s.Index.ReadLocal(ctx, func(_ *txn.Snapshot, index *usage.Reader) error {
		if err := set.readIndex(ctx, index); err != nil {
			return err
		}
		reply, err = compare(set, req, inputReader{provenance.NewInputReader(index.View), index})
		return err
	})
	return reply, err
}

// An inputReader finds the inputs of an answer in the same place that the answer was read from.
type inputReader struct {
	*provenance.InputReader
	index *usage.Reader
}

func (r inputReader) of(a *answer) (responseID string, inputs map[provenance.InputKey]*pb.ProvenanceNode, err error) {
	if len(a.responses) > 0 {
		inputs = map[provenance.InputKey]*pb.ProvenanceNode{}
		for _, id := range a.responses {
			more, err := r.Inputs(id)
			if err != nil {
				return "", nil, err
			}
			maps.Copy(inputs, more)
		}
		return a.responses[0], inputs, nil
	}
	if a.id == "" {
		return r.index.Inputs(r.InputReader, a.call)
	}
	inputs, err = r.Inputs(a.id)
	return a.id, inputs, err
}

// compare divides the answers into low ones and others, and ranks their sources.
func compare(set *answerSet, req *pb.ScoreSourcesRequest, reader inputReader) (*pb.ScoreSourcesResponse, error) {
	answers := set.sorted()
	reply := &pb.ScoreSourcesResponse{Truncated: set.truncated, Below: req.Below, Above: req.Above, Warnings: set.warnings()}
	if len(req.Labels) == 0 && len(answers) > 0 {
		answers = slices.DeleteFunc(answers, func(a *answer) bool {
			_, known := set.scale.Judge(a.ratings)
			return !known
		})
		if len(answers) == 0 {
			return nil, graph.Invalidf("labels", "is required: these scores have no numbers, so name the labels that count as low")
		}
	}
	applyScale(set.scale, answers, reply)
	err := countSources(reader, answers, reply, set.scale)
	if limit := cmp.Or(int(req.Limit), defaultSources); len(reply.Sources) > limit {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf("only the first %d of %s %s listed: raise limit", limit,
			plural.Count(len(reply.Sources), "source"), plural.Choose(limit, "is", "are")))
		if slices.ContainsFunc(reply.Sources[limit:], (*pb.ScoreSource).GetBeyondChance) {
			reply.Warnings = append(reply.Warnings, "a source that is not listed is beyond chance")
		}
		reply.Sources = reply.Sources[:limit]
	}
	for _, source := range reply.Sources {
		if err == nil {
			source.Node, err = reader.Describe(source.Node)
		}
	}
	return reply, err
}

func checkSources(req *pb.ScoreSourcesRequest) error {
	_, isClock := clocks[req.TimeOf]
	switch {
	case !isClock:
		return graph.Invalidf("time_of", "%.64q is unknown; use score or call", req.TimeOf)
	case req.Name == "":
		return graph.Invalidf("name", "is required")
	case len(req.Labels) > maxLabels:
		return graph.Invalidf("labels", "has %d entries, at most %d", len(req.Labels), maxLabels)
	case math.IsNaN(req.GetBelow()) || math.IsNaN(req.GetAbove()):
		return graph.Invalidf("below", "and above must be numbers")
	}
	_, err := txn.Limit(req.Limit)
	return err
}

// applyScale completes a scale with the numbers that occur, and states it in a reply.
func applyScale(scale *scoring.Scale, answers []*answer, reply *pb.ScoreSourcesResponse) {
	if len(answers) == 0 {
		return
	}
	for _, a := range answers {
		for _, r := range a.ratings {
			scale.Observe(r.Number)
		}
	}
	reply.Condition = scale.Condition()
	reply.Assumption = scale.Assumption()
	switch {
	case scale.JudgesLabels():
	case scale.LowerIsBetter():
		reply.Above = new(scale.Threshold())
	default:
		reply.Below = new(scale.Threshold())
	}
}

// countSources fills in the counts of a reply, and all sources of its low answers in their order.
func countSources(reader inputReader, answers []*answer, reply *pb.ScoreSourcesResponse, scale *scoring.Scale) error {
	evidence := newSourceEvidence()
	sources := map[provenance.InputKey]*pb.ScoreSource{}
	for _, a := range answers {
		id, inputs, err := reader.of(a)
		if err != nil {
			return err
		}
		low, _ := scale.Judge(a.ratings)
		share := scale.BadShare(a.ratings)
		evidence.all.add(a.call.Session, share)
		if low {
			reply.LowResponses++
		} else {
			reply.OtherResponses++
		}
		if low && len(a.responses) > 0 {
			reply.LowSessions++
		}
		for key, node := range inputs {
			if sources[key] == nil {
				sources[key] = &pb.ScoreSource{Kind: key.Kind}
			}
			source := sources[key]
			evidence.of(source).add(a.call.Session, share)
			if !low {
				source.Others++
				continue
			}
			if source.Low == 0 {
				source.Node, source.ExampleResponseId = node, id
				reply.Sources = append(reply.Sources, source)
			}
			source.Low++
		}
	}
	evidence.markBeyondChance()
	// excess orders sources by their share of the low answers minus their share of the others. Both shares are
	// multiplied by the two totals, which keeps them integers.
	excess := func(s *pb.ScoreSource) int32 { return s.Low*max(reply.OtherResponses, 1) - s.Others*reply.LowResponses }
	slices.SortFunc(reply.Sources, func(a, b *pb.ScoreSource) int {
		return cmp.Or(cmp.Compare(excess(b), excess(a)), cmp.Compare(b.Low, a.Low), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Node.Name, b.Node.Name), cmp.Compare(a.Node.Version, b.Node.Version), cmp.Compare(a.Node.Id, b.Node.Id))
	})
	return nil
}
