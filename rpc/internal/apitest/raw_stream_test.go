//test:norace-file

package apitest

import (
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func TestRawStreamEventsGetAWarning(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	for output, want := range map[string]string{
		"data: {\"choices\":[]}\n\ndata: [DONE]\n\n":        "unreadable",
		": ping\r\n\r\nevent: message_start\r\ndata:{}\r\n": "unreadable",
		"data: three rows":                    "",
		"An event looks like this:\ndata: {}": "",
	} {
		req := &pb.RecordCallRequest{Input: structpb.NewStringValue("Hi"), Output: structpb.NewStringValue(output)}
		got := ""
		for _, w := range must[*pb.RecordCallResponse](t)(graphgrpc.NewCallServiceClient(r.conn).RecordCall(r.ctx(), req)).Warnings {
			got += w.Reason
		}
		if got != want {
			t.Errorf("%q: got the warnings %q, want %q", output, got, want)
		}
	}
}
