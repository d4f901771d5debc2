package mcp

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAModelIsToldThatAnEmptyPageIsNotTheEnd(t *testing.T) {
	for note, reply := range map[string]*pb.ListTracesResponse{
		stopNote:  {NextPageToken: "next", StoppedEarly: new(true)},
		pageNote:  {NextPageToken: "next", Traces: []*pb.TraceSummary{{TraceId: "t"}}},
		dataClose: {},
	} {
		text, _, err := excerpt{}.report(reply)
		if err != nil || !strings.HasSuffix(text, note) {
			t.Errorf("%v: got %q, %v; want it to end with %q", reply, text, err, note)
		}
	}
}
