package usage

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Bounds on the label values of one tenant.
const (
	maxMetricModels = 20
	maxMetricScores = 10
	maxMetricLabels = 10
	// otherModels stands for the models beyond the bound.
	otherModels = "other"
)

// A Window is the totals of a period, with few enough names to serve as the labels of metrics.
type Window struct {
	Name     string
	Currency string
	// Models has the calls, failures and cost of each model.
	Models map[string]*pb.UsageRow
	// Requested has the same by requested model. Only the last ten minutes have it, because alerts need no more.
	Requested map[string]*pb.UsageRow
	// ApplicationCalls leaves out experiments and asides. Only the last ten minutes have it.
	ApplicationCalls *int64
	Scores           map[string]*pb.ScoreSummary
	// Unswept is true if the totals include records under a tombstone.
	Unswept bool
}

// Windows returns this node's totals of the last ten minutes, of the current UTC day and of all time. It needs no leader.
func (u *Service) Windows(ctx context.Context, now time.Time) (windows []Window, err error) {
	starts := map[string]*timestamppb.Timestamp{
		"10m": timestamppb.New(now.Add(-10 * time.Minute)), "today": timestamppb.New(now.Truncate(24 * time.Hour)), "all": nil,
	}
	st, rows, err := u.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	prices, err := st.PriceTable(st.Tenant)
	if err != nil {
		return nil, err
	}
	excluded, err := excludeFewHidden(rows)
	if err != nil {
		return nil, err
	}
	r := &Reader{View: rows.View, Rows: rows.Tx, Prices: prices}
	for name, start := range starts {
		w, err := r.window(ctx, "model", start)
		if err != nil {
			return nil, err
		}
		if name == "10m" {
			requested, err := r.window(ctx, "requested_model", start)
			if err != nil {
				return nil, err
			}
			w.Requested = requested.Models
			w.ApplicationCalls, err = r.applicationCalls(ctx, start)
			if err != nil {
				return nil, err
			}
		}
		w.Name = name
		w.Unswept = !excluded
		windows = append(windows, w)
	}
	return windows, nil
}

// window returns the totals since a time, with the models named by a dimension.
func (r *Reader) window(ctx context.Context, dimension string, start *timestamppb.Timestamp) (Window, error) {
	query, err := NewQuery(&pb.UsageRequest{GroupBy: []string{dimension}, OrderBy: "calls", Limit: maxMetricModels, After: start})
	if err != nil {
		return Window{}, err
	}
	reply, err := r.Usage(ctx, query)
	if err != nil {
		return Window{}, err
	}
	return newWindow(dimension, reply), nil
}

func (r *Reader) applicationCalls(ctx context.Context, start *timestamppb.Timestamp) (*int64, error) {
	query, err := NewQuery(&pb.UsageRequest{After: start, ExcludeAsides: true, ExcludeEnvironment: stored.ExperimentEnvironment})
	if err != nil {
		return nil, err
	}
	reply, err := r.Usage(ctx, query)
	return new(reply.GetTotal().GetCalls()), err
}

// maxScrapeHidden bounds the records under tombstones that a scrape subtracts. Subtracting more could exceed the
// timeout of the scrape.
const maxScrapeHidden = 5000

// excludeFewHidden subtracts the records under tombstones unless they are too many, and reports whether it did.
func excludeFewHidden(rows *derived.Reader) (bool, error) {
	hidden := len(rows.Tombstones)
	for _, d := range rows.Tombstones {
		if !d.Session {
			continue
		}
		for _, err := range rows.View.Walk(graph.Walk{Session: d.Position}) {
			hidden++
			if err != nil || hidden > maxScrapeHidden {
				return false, err
			}
		}
	}
	return true, rows.ExcludeHidden()
}

func newWindow(dimension string, reply *pb.UsageResponse) Window {
	rest := reply.Total
	w := Window{Currency: reply.Currency, Models: map[string]*pb.UsageRow{}, Scores: rest.Scores}
	w.Models[otherModels] = rest
	hasOthers := reply.Truncated
	for _, row := range reply.Rows {
		model := cmp.Or(row.Group[dimension], "unknown")
		if model == otherModels {
			hasOthers = true
			continue
		}
		w.Models[model] = row
		rest.Calls -= row.Calls
		rest.FailedCalls -= row.FailedCalls
		rest.AbandonedCalls -= row.AbandonedCalls
		rest.UnpricedCalls -= row.UnpricedCalls
		rest.ToolCalls -= row.ToolCalls
		rest.ToolFailures -= row.ToolFailures
		rest.Cost = new(max(0, rest.GetCost()-row.GetCost()))
	}
	if !hasOthers {
		rest.Cost = nil // what remains is a rounding error
	}
	keepMostFrequent(w.Scores, maxMetricScores, (*pb.ScoreSummary).GetCount)
	for _, s := range w.Scores {
		keepMostFrequent(s.Labels, maxMetricLabels, func(n int64) int64 { return n })
	}
	return w
}
