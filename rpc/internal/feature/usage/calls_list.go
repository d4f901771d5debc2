package usage

import (
	"cmp"
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

var callKindNames = [numCallKinds]string{chatCall: "chat", embeddingCall: "embedding", rerankCall: "rerank"}

// ListCalls returns a page of model calls.
func (u *Service) ListCalls(ctx context.Context, req *pb.ListCallsRequest) (*pb.ListCallsResponse, error) {
	l, err := newCallListing(req)
	if err != nil {
		return nil, err
	}
	reply := &pb.ListCallsResponse{}
	reply.Calls, reply.NextPageToken, reply.Warnings, err = list(ctx, u, req, l, l.describeCall)
	reply.StoppedEarly = paging.Flag(l.isStopped)
	return reply, err
}

func newCallListing(req *pb.ListCallsRequest) (*listing, error) {
	l, err := newListing(req, callClass, "latency", "cost", "tokens", "lost_tokens")
	if err != nil {
		return nil, err
	}
	kind := cmp.Or(req.Kind, callKindNames[chatCall])
	if kind != "all" && !slices.Contains(callKindNames[:], kind) {
		return nil, graph.Invalidf("kind", "%.64q is unknown; use chat, embedding, rerank or all", kind)
	}
	l.selected.Arrival, err = selection.ArrivalOf(req)
	if err != nil {
		return nil, err
	}
	l.req.Tool = nil // the cell of a call has no tool
	l.accept = func(e *entry) (bool, error) {
		isKind := kind == "all" || kind == callKindNames[e.kind]
		if !isKind || req.Tool == nil {
			return isKind, nil
		}
		return l.invoked(e, *req.Tool)
	}
	return l, nil
}

// invoked reports whether a call invoked a tool or, if the name is empty, none.
func (l *listing) invoked(e *entry, tool string) (bool, error) {
	for edge, err := range l.View.Edges(graph.EdgeWalk{Node: e.node, Type: invokes}) {
		if err != nil || tool == "" {
			return false, err
		}
		if n, _, err := nodeAt(l.View, edge.To); err != nil || n.GetToolInvocation().GetToolName() == tool {
			return err == nil, err
		}
	}
	return tool == "", nil
}

func (l *listing) describeCall(ctx context.Context, e *entry, n *pb.Node) (*pb.CallSummary, error) {
	var sum tally
	add := func(e *entry) (bool, error) {
		sum.of(l.prices().lineOf(&e.contribution)).add(&e.totals, 1)
		return true, nil
	}
	sum.of(l.prices().lineOf(&e.contribution)).add(&e.totals, 1)
	if err := l.scanEntries(ctx, derived.Range{Kind: kindScore, Prefix: nodeKey(e.session, e.node)}, add); err != nil {
		return nil, err
	}
	if err := l.readService(e); err != nil {
		return nil, err
	}
	agent, template, err := l.namesOf(&e.cell)
	if err != nil {
		return nil, err
	}
	row, call, c := sum.row(l.prices().currency), stored.Call(n), &e.counters
	s := &pb.CallSummary{
		ResponseId: n.GetId(), CallId: call.GetCallId(), SessionId: n.GetSessionId(), TraceId: stored.TraceID(n),
		SpanId: cmp.Or(call.GetSpanId(), stored.Span(n).GetSpanId()), Kind: callKindNames[e.kind], Model: e.model,
		StartTime: graph.Timestamp(e.start), EndTime: graph.Timestamp(e.time), LatencyMs: e.statedLatency(),
		Cost: row.Cost, Currency: row.Currency, PromptTokens: c[promptTokens], CompletionTokens: c[completionTokens],
		TotalTokens: e.tokens(), CachedTokens: c[cachedTokens], FinishReason: e.finishReason, Failed: e.failure != "",
		CacheCreationTokens: row.CacheCreationTokens, ReasoningTokens: row.ReasoningTokens,
		Agent: agent, Template: template.name, TemplateVersion: template.version,
		Environment: e.environment, Release: e.release, CallMetadata: n.GetResponse().GetMetadata().GetCustom(),
		Scores: row.Scores, CacheCause: e.cacheCause, LostTokens: row.LostTokens, LostCost: row.LostCost,
		Output: truncate.Runes(n.GetResponse().GetContent(), excerptRunes), Archived: stored.IsArchived(n),
		ListedTraceId: stored.TraceOrTurnID(n), ArrivedAt: graph.Timestamp(e.arrived), Service: e.service,
		RequestedModel: e.requested(), Outcome: stored.Outcome(n),
	}
	if e.isAside {
		s.ListedTraceId = ""
	}
	if e.tags != "" {
		s.Tags = e.tagList()
	}
	if len(e.firstTokens) > 0 {
		s.TimeToFirstTokenMs = new(c[firstTokenSum])
	}
	if s.Failed {
		s.Error = truncate.Runes(errorOf(n), maxErrorRunes)
		delete(s.CallMetadata, stored.ErrorMetadata)
	}
	return s, nil
}
