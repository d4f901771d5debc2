package usage

// This file reads the totals from which package changes finds high spending.

import (
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
)

// bill returns the source of costs for the test of spending. The size of the sample must be known.
func (c *comparison) bill() *changes.Bill {
	return &changes.Bill{ByHour: c.costsByHour, ByName: c.costsByName, OneIn: float64(c.sample.rate())}
}

func (c *comparison) costsByHour(from, to time.Time) (map[int64]float64, error) {
	byName, err := c.costsByName("hour", from, to)
	if err != nil {
		return nil, err
	}
	byStart := map[int64]float64{}
	for name, cost := range byName {
		start, err := time.Parse(time.RFC3339, name)
		if err != nil {
			return nil, err
		}
		byStart[start.UnixNano()] = cost
	}
	return byStart, nil
}

// costsByName returns the cost of each group that has a call, or nothing if there are too many groups. It includes
// experiments, judges and extraction, which are on the same bill.
func (c *comparison) costsByName(dimension string, from, to time.Time) (map[string]float64, error) {
	req := selection.Copy(&pb.UsageRequest{GroupBy: []string{dimension}, OrderBy: "cost"}, c.request)
	req.After = timestamppb.New(from)
	req.Before = timestamppb.New(to)
	req.TimeZone = "" // the totals are by the hours of UTC
	if stored.IsExperiment(req.ExcludeEnvironment) {
		req.ExcludeEnvironment = ""
	}
	query, err := NewQuery(req)
	if err != nil {
		return nil, err
	}
	usage, err := c.Usage(c.ctx, query)
	if refusal, ok := errors.AsType[*graph.Error](err); ok && refusal.Reason == tooManyGroups {
		return nil, nil
	}
	costs := map[string]float64{}
	for _, row := range usage.GetRows() {
		if row.Calls+row.EmbeddingCalls+row.RerankCalls > 0 || row.Cost != nil { // an advisor has a cost, but no call
			costs[row.Group[dimension]] = row.GetCost()
		}
	}
	return costs, err
}
