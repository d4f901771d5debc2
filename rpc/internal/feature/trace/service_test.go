package trace_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/trace"
)

// keep stores a trace whose spans start in the order of their ids, two at a time. The pairs arrive in reverse.
func keep(t *testing.T, g *txntest.Graph, traceID string, count int) (ids []string) {
	spans := make([]*request.Span, count)
	for i := range count {
		ids = append(ids, fmt.Sprint(i))
		spans[(count-1-i)^1] = &request.Span{StoredSpan: &pb.StoredSpan{
			TraceId: traceID, SpanId: ids[i], Kind: "chain", StartTime: timestamppb.New(time.Unix(int64(1+i/2), 0)),
			Labels: &pb.Labels{Tags: []string{fmt.Sprint("from ", i/500*500)}},
		}}
	}
	txntest.Must(record.Run(txntest.Must(g.Begin(t.Context(), nil))(t), record.Batch{Spans: spans}))(t)
	return ids
}

func TestAPageCostsTheSameInALongTrace(t *testing.T) {
	g := txntest.New(t)
	get := func(req *pb.GetTraceRequest) *pb.Trace {
		return txntest.Must((&trace.Service{Graph: g}).GetTrace(t.Context(), req))(t)
	}
	var costs []float64
	for _, count := range []int{120, 1200} {
		req := &pb.GetTraceRequest{TraceId: fmt.Sprint(count), PageSize: 15}
		want := keep(t, g, req.TraceId, count)
		var got []string
		for len(got) == 0 || req.PageToken != "" {
			if len(got) == count/2 {
				costs = append(costs, testing.AllocsPerRun(3, func() { get(req) }))
			}
			page := get(req)
			for _, s := range page.Spans {
				got = append(got, s.SpanId)
			}
			req.PageToken = page.NextPageToken
		}
		if !slices.Equal(got, want) {
			t.Errorf("the pages have %q", got)
		}
	}
	t.Logf("allocations of a page: %.0f at 120 spans, %.0f at 1,200", costs[0], costs[1])
	if costs[1] > 2*costs[0] {
		t.Error("ten times the spans cost more than twice as much")
	}
	for size, want := range map[int32][]string{1: {"from 0", "from 500"}, 0: {"from 0", "from 1000", "from 500"}} {
		if got := get(&pb.GetTraceRequest{TraceId: "1200", PageSize: size}); !slices.Equal(got.Tags, want) || got.SessionId == "" {
			t.Errorf("a first page of size %d has the tags %q and the session %q", size, got.Tags, got.SessionId)
		}
	}
}
