package console

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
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
	// calls has the filters of the page, as the list of calls takes them.
	calls figures
}

// Cost returns what the calls of a cause lost.
func (r *cacheView) Cost(c *pb.CacheCause) string {
	return cost(&pb.UsageRow{Cost: c.LostCost, Currency: r.Currency})
}

// CachedShare returns how much of the input was read from the cache.
func (r *cacheView) CachedShare() float64 { return ratio(r.Total.CachedTokens, r.Total.PromptTokens) }

// CallsLink returns the list of the calls with a cause, or of all, by their loss.
func (r *cacheView) CallsLink(cause string) string {
	if cause == "" {
		return r.calls.To("calls", "order_by", "lost_tokens")
	}
	return r.calls.To("calls", "order_by", "lost_tokens", "cache_cause", cause)
}

func (c *console) cachePage(v *visit) error {
	v.Section = "cache"
	days, err := c.newUsageView(v)
	if err != nil {
		return err
	}
	view := &cacheView{Range: days, calls: days.Figures()}
	req := selection.Copy(&pb.GetCacheReportRequest{Model: v.filter("model")}, days.selected)
	if req.Model != nil {
		view.calls = view.calls.of(nil, "model", *req.Model)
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
