package dataset

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A comparedItem has the results of one item in both runs, newest first.
type comparedItem struct {
	id                  string
	baseline, candidate []*outcome
	// numbered is set if any result has the number of its repetition.
	numbered bool
	// before and after are the means of the two runs. Both are nil until the item is loaded; afterwards at most one is
	// nil.
	before, after *outcome
	// current is the content of the stored item. It and isEdited are valid once wasEdited has set hasContents.
	current               contentDigest
	hasContents, isEdited bool
}

// A pair has all results of an item with numbered repetitions, or else one from each run. Either side may be empty.
type pair struct {
	item                *comparedItem
	baseline, candidate []*outcome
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
		r.outcomes = map[string]*outcome{}
		c.definition = r.scoreDefinition
		reply := &pb.CompareDatasetRunsResponse{
			Baseline:  r.showRun(r.run(req.Dataset, req.Baseline), !isFirst),
			Candidate: r.showRun(r.run(req.Dataset, req.Candidate), !isFirst),
		}
		classifiesAll := isFirst || req.WorseFirst
		byKey := map[graph.Position]*pair{}
		pairs := r.pairs(reply.Baseline.Id, reply.Candidate.Id)
		for _, p := range pairs {
			key := p.position()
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
			c.compareJudges(reply.Baseline, reply.Candidate)
			reply.Verdict = c.verdict()
			r.addEditedItems(reply, pairs)
		}
		r.fits(reply)
		keys := slices.Collect(maps.Keys(byKey))
		reply.Pairs, reply.NextPageToken = pageOfKeys(r, req, keys, false, func(key graph.Position) *pb.DatasetRunPair {
			p := byKey[key]
			if !classifiesAll {
				r.classify(c, p)
			}
			return r.showPair(c, p)
		})
		reply.Warnings = r.warnings
		return reply
	})
}

// compareJudges marks each score whose judge differs between the runs. `dataset run` stores a digest of each judge in
// the run's metadata.
func (c *comparison) compareJudges(baseline, candidate *pb.DatasetRun) {
	for name, s := range c.scores {
		before := baseline.Metadata.GetStructValue().GetFields()["judge "+name].GetStringValue()
		after := candidate.Metadata.GetStructValue().GetFields()["judge "+name].GetStringValue()
		s.judgesDiffer = before != "" && after != "" && before != after
	}
}

// scoreDefinition returns an empty definition if a score has none.
func (r *reader) scoreDefinition(name string) *pb.ScoreDefinition {
	definition, err := recorded.ScoreDefinition(r.Graph, name)
	r.ok(err)
	return cmp.Or(definition, &pb.ScoreDefinition{})
}

// pairs matches the results of two runs, in the order of their items' ids. The outcomes have only their positions.
func (r *reader) pairs(baselineID, candidateID string) (all []*pair) {
	items := map[string]*comparedItem{}
	itemAt := func(at graph.Position) *comparedItem {
		result := resultOf(r.at(at))
		it := cmp.Or(items[result.ItemId], &comparedItem{id: result.ItemId})
		it.numbered = it.numbered || result.Repetition > 0
		items[it.id] = it
		return it
	}
	for _, at := range r.positions(results.of(baselineID)) {
		it := itemAt(at)
		it.baseline = append(it.baseline, &outcome{at: at})
	}
	for _, at := range r.positions(results.of(candidateID)) {
		it := itemAt(at)
		it.candidate = append(it.candidate, &outcome{at: at})
	}
	for _, id := range slices.Sorted(maps.Keys(items)) {
		all = append(all, items[id].pairs()...)
	}
	return all
}

func (it *comparedItem) pairs() (all []*pair) {
	if it.numbered {
		return []*pair{{item: it, baseline: it.baseline, candidate: it.candidate}}
	}
	nth := func(side []*outcome, i int) []*outcome { return side[min(i, len(side)):min(i+1, len(side))] }
	for i := range max(len(it.baseline), len(it.candidate)) {
		all = append(all, &pair{item: it, baseline: nth(it.baseline, i), candidate: nth(it.candidate, i)})
	}
	return all
}

// position returns the position of the oldest result in the baseline, or else in the candidate.
func (p *pair) position() graph.Position {
	all := slices.Concat(p.candidate, p.baseline)
	return all[len(all)-1].at
}

// load reads the outcomes of an item once, and adds its means to a comparison.
func (r *reader) load(c *comparison, it *comparedItem) {
	if it.before != nil || it.after != nil {
		return
	}
	for _, o := range slices.Concat(it.baseline, it.candidate) {
		n := r.at(o.at)
		found := r.outcomes[n.GetId()]
		if found == nil {
			found = r.task(n).outcome()
		}
		o.crashed = found.crashed
		o.itemTime = itemTime(n)
		if o.itemTime.IsZero() {
			o.content = found.content
		}
		o.scores = c.ratings(found)
	}
	it.before = c.average(it.baseline)
	it.after = c.average(it.candidate)
	c.add(cmp.Or(it.before, &outcome{}), it.after)
}

// classify sets and counts the change of a pair. The pair's own results decide whether it crashed or is missing. The
// item's means decide every other change.
func (r *reader) classify(c *comparison, p *pair) {
	r.load(c, p.item)
	p.change, p.reason = c.classify(c.average(p.baseline), c.average(p.candidate))
	switch {
	case slices.ContainsFunc(p.candidate, (*outcome).hasCrashed):
		p.change = crashed
		p.reason = ""
	case len(p.candidate) == 0 && itemOf(r.node(stored.ItemNodeID(p.item.id), stored.ItemType).Node).Archived:
		p.change = unpaired
		p.reason = "archived item"
	case p.change != missing && p.change != unpaired:
		p.change, p.reason = c.classify(p.item.before, p.item.after)
	}
	c.counts[p.change]++
}

func (r *reader) showPair(c *comparison, p *pair) *pb.DatasetRunPair {
	showsChange := func(baseline, candidate *outcome) bool {
		change, _ := c.classify(baseline, candidate)
		return change == p.change
	}
	reason := p.reason
	wasEdited := r.wasEdited(p)
	if wasEdited {
		reason = strings.TrimSuffix(editedReason+"; "+reason, "; ")
	}
	return &pb.DatasetRunPair{
		Edited:    wasEdited,
		Baseline:  r.showExample(c, p.baseline, p.candidate, func(o *outcome) bool { return showsChange(o, p.item.after) }),
		Candidate: r.showExample(c, p.candidate, p.baseline, func(o *outcome) bool { return showsChange(p.item.before, o) }),
		Change:    p.change.String(), Reason: reason,
	}
}
