package cli

import (
	"testing"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestTraceFlagsFilterBySteps(t *testing.T) {
	req := &pb.ListTracesRequest{}
	f := pflag.NewFlagSet("traces", pflag.ContinueOnError)
	new(Program).AddTraceFilterFlags(f, req, "model")
	err := f.Parse([]string{"--error=e", "--agent=a", "--finish-reason=f", "--cache-cause=c"})
	want := &pb.ListTracesRequest{Error: new("e"), Agent: new("a"), FinishReason: new("f"), CacheCause: new("c")}
	if err != nil || !proto.Equal(req, want) {
		t.Errorf("got %v, %v", req, err)
	}
}
