package investigate

import (
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestUnknownDurationsAreNull(t *testing.T) {
	traces, _ := traceColumns()
	spans, _ := spanColumns()
	start := graph.Timestamp(1e9)
	for _, c := range []struct {
		columns []tableColumn
		item    tableItem
		want    any
	}{
		{traces, &pb.TraceSummary{DurationUnknown: true}, nil},
		{traces, &pb.TraceSummary{}, int64(0)},
		{spans, &pb.Span{SpanId: "r", ResponseId: "r", StartTime: start, EndTime: start}, nil},
		{spans, &pb.Span{SpanId: "t", NodeIds: []string{"t"}, StartTime: start, EndTime: start}, nil},
		{spans, &pb.Span{SpanId: "r", ResponseId: "r", StartTime: start, EndTime: graph.Timestamp(2e9)}, int64(1000)},
		{spans, &pb.Span{SpanId: "s", StartTime: start, EndTime: start}, int64(0)},
		{spans, &pb.Span{SpanId: "s", StartTime: start}, nil},
	} {
		at := slices.IndexFunc(c.columns, func(column tableColumn) bool { return column.Name == "duration_ms" })
		if got := c.columns[at].value(&tableRow{item: c.item}); got != c.want {
			t.Errorf("%v: got %v, want %v", c.item, got, c.want)
		}
	}
	heading, rows := render.TraceCSV([]*pb.TraceSummary{{DurationUnknown: true}})
	if got := rows[0][slices.Index(heading, "duration_ms")]; got != "" {
		t.Errorf("the CSV of the list has the duration %q", got)
	}
}
