package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestARiseInFailuresNamesTheToolsThatFailAfterItsCause(t *testing.T) {
	figures := &pb.TraceMeasure{Traces: 60, Value: 40}
	tool := func(name string) []*pb.RiseCause {
		return []*pb.RiseCause{{Kind: "tool", Name: name, Current: figures, Previous: figures}}
	}
	reply := &pb.ListChangesResponse{
		Verdict: "worse",
		Changes: []*pb.Rise{{Measure: "failures", Current: figures, Previous: figures, Causes: tool("find_invoice")}},
		Onsets: []*pb.ChangeFinding{
			{Measure: "failures", Causes: tool("find_invoice")},
			{Measure: "failures", Causes: tool("track_parcel")},
		},
	}
	tracesOf := func(*pb.ChangeFinding) string { return "memory-graph traces" }
	for _, text := range []string{Changes(reply, tracesOf), ChangesMarkdown(reply, tracesOf)} {
		if !strings.Contains(text, "Also failed, as shown above: tool track_parcel. ") {
			t.Errorf("want only the second tool in a note:\n%s", text)
		}
	}
	reply.Onsets = reply.Onsets[:1]
	if text := Changes(reply, tracesOf); strings.Contains(text, "Also failed") {
		t.Errorf("want no note if the table has every tool:\n%s", text)
	}
}
