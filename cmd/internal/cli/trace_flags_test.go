package cli

import (
	"testing"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestTraceFlagsFilterBySteps(t *testing.T) {
	req := &pb.ListTracesRequest{}
	f := pflag.NewFlagSet("traces", pflag.ContinueOnError)
	p := &Program{Now: time.Now}
	selection := p.AddSelectionFlags(f, req)
	if err := f.Parse([]string{"--error=e", "--agent=a", "--finish-reason=f", "--cache-cause=c"}); err != nil {
		t.Fatal(err)
	}
	err := selection.Fill(t.Context(), &Call{Program: p}, req)
	want := &pb.ListTracesRequest{Error: new("e"), Agent: new("a"), FinishReason: new("f"), CacheCause: new("c")}
	if err != nil || !proto.Equal(req, want) {
		t.Errorf("got %v, %v", req, err)
	}
}

func TestTraceFlagsFilterByCallMetadata(t *testing.T) {
	req := &pb.ListTracesRequest{}
	f := pflag.NewFlagSet("traces", pflag.ContinueOnError)
	p := &Program{Now: time.Now}
	selection := p.AddSelectionFlags(f, req)
	if err := f.Parse([]string{"--call-metadata=a=1", "--call-metadata=b=2"}); err != nil {
		t.Fatal(err)
	}
	err := selection.Fill(t.Context(), &Call{Program: p}, req)
	want := &pb.ListTracesRequest{CallMetadata: map[string]string{"a": "1", "b": "2"}}
	if err != nil || !proto.Equal(req, want) {
		t.Errorf("got %v, %v", req, err)
	}
}
