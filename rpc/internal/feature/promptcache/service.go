package promptcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
	TimeRead() func()
}

// Usage sums, lists and prices calls.
type Usage interface {
	Usage(context.Context, *pb.UsageRequest) (*pb.UsageResponse, error)
	ListCalls(context.Context, *pb.ListCallsRequest) (*pb.ListCallsResponse, error)
	LostCost(prices *logpb.Prices, response *pb.Node, lostTokens int64) (cost *float64, currency string)
}

// Service implements PromptCacheService.
type Service struct {
	graphgrpc.UnimplementedPromptCacheServiceServer
	Graph Graph
	Usage Usage
}

// GetDiagnosis explains one call.
func (s *Service) GetDiagnosis(ctx context.Context, req *pb.GetCacheDiagnosisRequest) (*pb.CacheDiagnosis, error) {
	if err := checkID("response_id", req.GetResponseId()); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	n, err := findResponse(st.Graph, req.GetResponseId())
	if err != nil {
		return nil, err
	}
	prices, err := st.PriceTable(st.Tenant)
	if err != nil {
		return nil, err
	}
	a := NewAnalyzer(st.Graph, nil)
	c := a.newCall(n.Record.Session, n.Record.Position, n.Node)
	d := a.diagnose(c)
	reply := &pb.CacheDiagnosis{
		ResponseId: n.Id, SessionId: n.SessionId, Cause: d.cause, LostTokens: d.lostTokens,
		PromptTokens: c.promptTokens, CachedTokens: c.cachedTokens, FirstDifference: a.difference(c, d),
	}
	reply.Summary = summary(c, d, reply.FirstDifference)
	if d.lostTokens > 0 && c.cachedTokens+c.writtenTokens == 0 && d.lostTokens < usualMinTokens {
		reply.Summary += "; the prefix may be too short for the provider to cache"
	}
	reply.LostCost, reply.Currency = s.Usage.LostCost(prices, n.Node, d.lostTokens)
	if d.match != nil {
		reply.PreviousResponseId = d.earlier.id
	}
	return reply, a.Err()
}

func checkID(field, id string) error {
	if id == "" || len(id) > graph.MaxNameBytes {
		return graph.Invalidf(field, "is %d bytes, must be 1 to %d", len(id), graph.MaxNameBytes)
	}
	return nil
}

func findResponse(v graph.View, id string) (stored.Node, error) {
	n, err := recorded.FindResponse(v, id)
	if err != nil {
		return stored.Node{}, err
	}
	return stored.Decode(v.NodeByID(n.Id))
}

// GetReport ranks the causes of the selected calls.
func (s *Service) GetReport(ctx context.Context, req *pb.GetCacheReportRequest) (*pb.CacheReport, error) {
	byCause := &pb.UsageRequest{GroupBy: []string{"cache_cause"}}
	selection.Copy(byCause, req)
	usage, err := s.Usage.Usage(ctx, byCause)
	if err != nil {
		return nil, err
	}
	report := &pb.CacheReport{
		Total: totalsOf(usage.Total), Currency: usage.Currency, UnpricedModels: usage.UnpricedModels, Warnings: usage.Warnings,
	}
	for _, row := range usage.Rows {
		cause := totalsOf(row)
		if cause.Example, err = s.example(ctx, req, cause.Cause); err != nil {
			return nil, err
		}
		report.Causes = append(report.Causes, cause)
		if cause.Cause == unknown && row.Calls > row.FailedCalls { // a rejected call loses nothing
			report.Warnings = append(report.Warnings, fmt.Sprintf(
				"the cause is unknown for %d of %s, so more may be lost than is counted",
				cause.Calls, plural.Count(report.Total.Calls, "call")))
		}
	}
	slices.SortStableFunc(report.Causes, func(x, y *pb.CacheCause) int {
		return -cmp.Or(cmp.Compare(x.GetLostCost(), y.GetLostCost()), cmp.Compare(x.LostTokens, y.LostTokens), cmp.Compare(x.Calls, y.Calls))
	})
	if report.Total.LostTokens == 0 {
		return report, nil
	}
	doubts, err := s.overestimates(ctx, req)
	report.Warnings = append(report.Warnings, doubts...)
	return report, err
}

// usualMinTokens is the shortest prefix that most models cache.
const usualMinTokens = 1024

// overestimates returns a warning for each model whose loss may not be real.
func (s *Service) overestimates(ctx context.Context, req *pb.GetCacheReportRequest) (warnings []string, err error) {
	byModel := &pb.UsageRequest{GroupBy: []string{"model"}}
	ever, err := s.Usage.Usage(ctx, byModel)
	if err != nil {
		return nil, err
	}
	neverCached := map[string]bool{}
	for _, row := range ever.Rows {
		neverCached[row.Group["model"]] = row.CachedTokens+row.CacheCreationTokens == 0
	}
	selection.Copy(byModel, req)
	selected, err := s.Usage.Usage(ctx, byModel)
	for _, row := range selected.GetRows() {
		doubt := fmt.Sprintf("the loss of model %q may be too high: ", row.Group["model"])
		switch {
		case row.LostTokens == 0: // there is no loss to overestimate
		case row.PromptTokens < usualMinTokens*(row.Calls-row.FailedCalls):
			warnings = append(warnings, doubt+"its average input is shorter than most providers cache")
		case neverCached[row.Group["model"]]:
			warnings = append(warnings, doubt+"none of its calls reports cached tokens, so the instrumentation may omit them")
		}
	}
	return warnings, err
}

func totalsOf(row *pb.UsageRow) *pb.CacheCause {
	return &pb.CacheCause{
		Cause: row.Group["cache_cause"], Calls: row.Calls, PromptTokens: row.PromptTokens, CachedTokens: row.CachedTokens,
		LostTokens: row.LostTokens, LostCost: row.LostCost,
	}
}

// example explains the call with a cause that lost the most tokens. It returns nil if there is nothing to explain.
func (s *Service) example(ctx context.Context, req *pb.GetCacheReportRequest, cause string) (*pb.CacheDiagnosis, error) {
	if cause == hit || cause == firstCall || cause == unknown {
		return nil, nil
	}
	worst := &pb.ListCallsRequest{CacheCause: &cause, OrderBy: "lost_tokens", Limit: 1}
	selection.Copy(worst, req)
	list, err := s.Usage.ListCalls(ctx, worst)
	if err != nil || len(list.Calls) == 0 {
		return nil, err
	}
	example, err := s.GetDiagnosis(ctx, &pb.GetCacheDiagnosisRequest{ResponseId: list.Calls[0].ResponseId})
	if refusal, ok := errors.AsType[*graph.Error](err); ok && refusal.Kind == graph.NotFound { // it is archived, or was deleted meanwhile
		return nil, nil
	}
	return example, err
}
