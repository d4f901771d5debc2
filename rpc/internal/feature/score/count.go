package score

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// count counts the scores of all pages, and returns a reply that has only their warnings.
func (f *filter) count(ctx context.Context, count *paging.Count) (*pb.ListScoresResponse, error) {
	if err := f.countMatches(ctx, count); err != nil {
		return nil, err
	}
	expired, err := usage.ExpiredWarnings(f.State, f.req, count.Total)
	return &pb.ListScoresResponse{Warnings: append(f.warnings(), expired...)}, err
}

// countMatches counts the matching scores. Without filters and archives, it takes the total from the graph's counter.
// Otherwise it reads each candidate, as far as the budget goes.
func (f *filter) countMatches(ctx context.Context, count *paging.Count) error {
	isUnfiltered := !count.OnlyOfTraces && proto.Equal(f.req, &pb.ListScoresRequest{Limit: f.req.Limit})
	if isUnfiltered && !f.view.Any() {
		total, err := f.view.CountNodes(0, stored.ScoreType)
		count.Total = int(total)
		return err
	}
	for n, err := range f.candidates(nil) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		ok, err := f.isCounted(n, count.OnlyOfTraces)
		if err != nil {
			return err
		}
		if ok {
			count.Total++
		}
		if !f.view.Budget.Next() {
			count.IsLowerBound = true
			break
		}
	}
	return nil
}

func (f *filter) isCounted(n stored.Node, onlyOfTraces bool) (bool, error) {
	if ok, err := f.accepts(n); err != nil || !ok {
		return false, err
	}
	mayWait := recorded.ScoreExpiry(n.Node) != nil
	needsTrace := onlyOfTraces && n.Recording.GetScore().GetTraceId() == ""
	if !mayWait && !needsTrace {
		return true, nil
	}
	shown, err := presentWithTarget(f.view, n.Node)
	if err != nil {
		return false, err
	}
	omitted, err := f.omits(shown)
	return !omitted && (!onlyOfTraces || shown.ListedTraceId != ""), err
}
