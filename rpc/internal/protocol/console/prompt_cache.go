package console

import (
	"net/url"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/textdiff"
)

// A cacheDiagnosis is the part of the context page about the prompt cache.
type cacheDiagnosis struct {
	*pb.CacheDiagnosis
	Cost string
}

func (c *console) cacheDiagnosis(v *visit, responseID string) (*cacheDiagnosis, error) {
	req := &pb.GetCacheDiagnosisRequest{ResponseId: responseID}
	d, err := graphgrpc.NewPromptCacheServiceClient(c.cfg.Conn).GetDiagnosis(v.ctx, req)
	if err != nil {
		return nil, err
	}
	return &cacheDiagnosis{d, cost(&pb.UsageRow{Cost: d.LostCost, Currency: d.Currency})}, nil
}

type cacheView struct {
	*pb.CacheReport
	Range *usageView
	// filters are those of the page, as the list of calls takes them.
	filters url.Values
}

// Cost returns what the calls of a cause lost.
func (r *cacheView) Cost(c *pb.CacheCause) string {
	return cost(&pb.UsageRow{Cost: c.LostCost, Currency: r.Currency})
}

// CachedShare returns how much of the input was read from the cache.
func (r *cacheView) CachedShare() float64 { return ratio(r.Total.CachedTokens, r.Total.PromptTokens) }

// CallsLink returns the list of the calls with a cause, or of all, by their loss.
func (r *cacheView) CallsLink(cause string) string {
	address := "calls?order_by=lost_tokens&" + r.filters.Encode()
	if cause != "" {
		address += "&cache_cause=" + url.QueryEscape(cause)
	}
	return address
}

func (c *console) cachePage(v *visit) (err error) {
	v.Section = "cache"
	view := &cacheView{Range: &usageView{}, filters: url.Values{}}
	req := &pb.GetCacheReportRequest{SessionId: v.Param("session_id")}
	req.Environment, req.Release, req.Tags = v.labelFilters()
	for _, name := range append([]string{"session_id", "model"}, labelDimensions...) {
		if value := v.Param(name); value != "" {
			view.filters.Set(name, value)
		}
	}
	if model := v.Param("model"); model != "" {
		req.Model = &model
	}
	if req.SessionId == "" {
		if err := c.usageRange(v, view.Range); err != nil {
			return err
		}
		after, before := view.Range.first, view.Range.last.AddDate(0, 0, 1)
		req.After, req.Before = timestamppb.New(after), timestamppb.New(before)
		view.filters.Set("after", after.Format(time.RFC3339))
		view.filters.Set("before", before.Format(time.RFC3339))
	}
	view.CacheReport, err = graphgrpc.NewPromptCacheServiceClient(c.cfg.Conn).GetReport(v.ctx, req)
	if err != nil {
		return err
	}
	return v.show("cache", "Prompt cache", view)
}

type contextDiffView struct {
	ID string
	// Diff is nil until the user names the other call.
	Diff  *pb.ContextDiff
	Lines []textdiff.Line
}

func (c *console) contextDiffPage(v *visit) (err error) {
	v.Section = "sessions"
	view := &contextDiffView{ID: v.r.PathValue("id")}
	if other := v.Param("with"); other != "" {
		req := &pb.DiffContextsRequest{ResponseId: other, OtherResponseId: view.ID}
		if view.Diff, err = graphgrpc.NewPromptCacheServiceClient(c.cfg.Conn).DiffContexts(v.ctx, req); err != nil {
			return err
		}
	}
	for _, line := range view.Diff.GetLines() {
		view.Lines = append(view.Lines, textdiff.Line{Op: line.Op[0], Text: line.Text})
	}
	return v.show("context_diff", "Compare two contexts", view)
}
