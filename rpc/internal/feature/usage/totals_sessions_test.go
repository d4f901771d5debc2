package usage

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestARankingOfSessionsIsTheSortedListOfAll(t *testing.T) {
	u := &Service{Graph: newTraceHistory(t, 1)}
	query := func(req *pb.UsageRequest) *pb.UsageResponse {
		reply, err := u.Usage(t.Context(), req)
		succeed(t, err)
		return reply
	}
	for _, unordered := range []*pb.UsageRequest{
		{GroupBy: []string{"session"}},
		{GroupBy: []string{"session"}, Model: new("a")},
		{GroupBy: []string{"session"}, After: timestamppb.New(monthStart.AddDate(0, 0, 9).Add(5 * time.Hour))},
		{GroupBy: []string{"day,session"}},
		{GroupBy: []string{"model,session"}, After: timestamppb.New(monthStart.AddDate(0, 0, 5))},
	} {
		all := query(unordered)
		if len(all.Rows) < historySessions/2 {
			t.Fatalf("%v has only %d rows", unordered, len(all.Rows))
		}
		for _, order := range []string{"", "cost", "calls", "total_tokens", "tool_calls"} {
			want := slices.Clone(all.Rows)
			if order != "" {
				slices.SortStableFunc(want, func(a, b *pb.UsageRow) int { return cmp.Compare(orderings[order](b), orderings[order](a)) })
			}
			for _, limit := range []int{1, 4, len(want)} {
				req := proto.CloneOf(unordered)
				req.OrderBy = order
				req.Limit = int32(limit)
				got := query(req)
				isEqual := func(a, b *pb.UsageRow) bool { return proto.Equal(a, b) }
				if !slices.EqualFunc(got.Rows, want[:limit], isEqual) || !proto.Equal(got.Total, all.Total) || got.Truncated != (limit < len(want)) {
					t.Errorf("%v:\ngot  %v\nwant %v", req, got.Rows, want[:limit])
				}
			}
		}
	}
}
