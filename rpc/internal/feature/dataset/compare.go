package dataset

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A pair has the positions of two results of one item. Either may be 0.
type pair struct {
	baseline, candidate graph.Position
	change              pairChange
	reason              string
}

// changeShift puts the change of a pair above its position in a sort key.
const changeShift = 56

// CompareRuns returns a page of the results of two runs, and on the first page a verdict.
func (s *Service) CompareRuns(ctx context.Context, req *pb.CompareDatasetRunsRequest) (*pb.CompareDatasetRunsResponse, error) {
	c, err := newComparison(req)
	err = cmp.Or(err, checkName("baseline", req.Baseline, true), checkName("candidate", req.Candidate, true))
	if err != nil {
		return nil, err
	}
	return read(ctx, s, func(r *reader) *pb.CompareDatasetRunsResponse {
		isFirst := req.PageToken == ""
		r.outcomes = map[string]*pb.DatasetRunItem{}
		reply := &pb.CompareDatasetRunsResponse{
			Baseline:  r.showRun(r.run(req.Dataset, req.Baseline), !isFirst),
			Candidate: r.showRun(r.run(req.Dataset, req.Candidate), !isFirst),
		}
		classifiesAll := isFirst || req.WorseFirst
		byKey := map[graph.Position]*pair{}
		for _, p := range r.pairs(reply.Baseline.Id, reply.Candidate.Id) {
			key := cmp.Or(p.baseline, p.candidate)
			if classifiesAll {
				r.classify(c, p)
			}
			if req.WorseFirst {
				key |= graph.Position(p.change) << changeShift // #nosec G115 -- 0 to 6
			}
			byKey[key] = p
		}
		if isFirst {
			r.ok(c.checkNames(reply.Baseline.Summary, reply.Candidate.Summary))
			reply.Verdict = c.verdict()
		}
		r.fits(reply)
		keys := slices.Collect(maps.Keys(byKey))
		reply.Pairs, reply.NextPageToken = pageOfKeys(r, req, keys, false, func(key graph.Position) *pb.DatasetRunPair {
			p := byKey[key]
			if !classifiesAll {
				r.classify(c, p)
			}
			return &pb.DatasetRunPair{
				Baseline: r.resultAt(p.baseline, r.showResult), Candidate: r.resultAt(p.candidate, r.showResult),
				Change: p.change.String(), Reason: p.reason,
			}
		})
		reply.Warnings = r.warnings
		return reply
	})
}

// pairs matches the results of two runs. Several results of one item are paired from the newest on.
func (r *reader) pairs(baselineID, candidateID string) (all []*pair) {
	waiting := map[string][]*pair{}
	for _, at := range r.positions(results.of(baselineID)) {
		item := resultOf(r.at(at)).ItemId
		p := &pair{baseline: at}
		waiting[item] = append(waiting[item], p)
		all = append(all, p)
	}
	for _, at := range r.positions(results.of(candidateID)) {
		item := resultOf(r.at(at)).ItemId
		if len(waiting[item]) == 0 {
			all = append(all, &pair{candidate: at})
			continue
		}
		waiting[item][0].candidate = at
		waiting[item] = waiting[item][1:]
	}
	return all
}

func (r *reader) resultAt(at graph.Position, show func(*pb.Node) *pb.DatasetRunItem) *pb.DatasetRunItem {
	if at == 0 {
		return nil
	}
	return show(r.at(at))
}

// classify sets and counts the change of a pair.
func (r *reader) classify(c *comparison, p *pair) {
	outcome := func(n *pb.Node) *pb.DatasetRunItem {
		if known := r.outcomes[n.GetId()]; known != nil {
			return known
		}
		return r.task(n).outcome()
	}
	baseline := r.resultAt(p.baseline, outcome)
	p.change, p.reason = c.classify(baseline, r.resultAt(p.candidate, outcome))
	if p.candidate == 0 && itemOf(r.node(stored.ItemNodeID(baseline.ItemId), stored.ItemType).Node).Archived {
		p.change = unpaired
		p.reason = "archived item"
	}
	c.counts[p.change]++
}

// outcome returns what a comparison needs of a task. Texts and corrections are no ratings, and are left out.
func (t *task) outcome() *pb.DatasetRunItem {
	scores := maps.Clone(t.Scores)
	for _, name := range t.textScores {
		delete(scores, name)
	}
	return &pb.DatasetRunItem{ItemId: t.ItemId, Error: t.Error, Scores: scores}
}
