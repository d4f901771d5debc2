package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// emptyServer stores nothing. It gives an empty reply to every unary method but the one that it lacks.
type emptyServer struct {
	grpc.ClientConnInterface
	lacks string
}

func (s emptyServer) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	if method == s.lacks {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	return nil
}

func (s emptyServer) fill(t *testing.T, request proto.Message, args ...string) error {
	p := &Program{Now: time.Now, Stderr: io.Discard}
	f := pflag.NewFlagSet("list", pflag.ContinueOnError)
	selection := p.AddSelectionFlags(f, request)
	if err := f.Parse(args); err != nil {
		t.Fatal(err)
	}
	return selection.Fill(t.Context(), &Call{Program: p, Conn: s}, request)
}

func TestEachFilterSetsOnlyItsField(t *testing.T) {
	for _, row := range filters {
		if row.flag == "session" { // it needs a stored session
			continue
		}
		used := false
		for _, request := range []proto.Message{
			&pb.UsageRequest{}, &pb.ListCallsRequest{}, &pb.ListToolInvocationsRequest{}, &pb.ListTracesRequest{},
			&pb.ListSessionSummariesRequest{}, &pb.ListScoresRequest{}, &pb.SearchRequest{}, &pb.QueryRequest{},
		} {
			field := row.fieldOf(request)
			if field == nil {
				continue
			}
			used = true
			value := "1"
			if field.IsMap() {
				value = "a=b"
			} else if field.Message() != nil {
				value = "1h"
			}
			err := emptyServer{}.fill(t, request, "--"+row.flag+"="+value)
			isSet := request.ProtoReflect().Has(field)
			request.ProtoReflect().Clear(field)
			if err != nil || !isSet || proto.Size(request) > 0 {
				t.Errorf("%s: set %t, other fields {%v}, error %v", field.FullName(), isSet, request, err)
			}
		}
		if !used {
			t.Errorf("no request has the field %s", row.field)
		}
	}
}

func TestAnOlderServerGetsNoNewFieldOfMemories(t *testing.T) {
	c := &Call{Program: &Program{}, Conn: emptyServer{lacks: graphgrpc.UsageService_Usage_FullMethodName}}
	for flag, req := range map[string]proto.Message{
		"--profile":      &pb.RecallRequest{User: "ada", Profile: true},
		"--user":         &pb.PutMemoryRequest{User: "ada"},
		"--instructions": &pb.ExtractMemoriesRequest{InstructionsPrompt: "shop"},
	} {
		if err := c.CheckFilters(t.Context(), req); err == nil || !strings.Contains(err.Error(), "too old for "+flag) {
			t.Errorf("%s: got %v", flag, err)
		}
	}
	if err := c.CheckFilters(t.Context(), &pb.RecallRequest{User: "ada"}); err != nil {
		t.Error(err)
	}
}

func TestAServerIsTooOldOnlyForLaterFilters(t *testing.T) {
	server := emptyServer{lacks: graphgrpc.ScoreService_ListDefinitions_FullMethodName} // like 0.4.0
	if err := server.fill(t, &pb.ListTracesRequest{}, "--user=a", "--exclude-environment=b"); err != nil {
		t.Error(err)
	}
	for _, flag := range []string{"--edge", "--arrived-after", "--arrived-before"} {
		err := server.fill(t, &pb.ListTracesRequest{}, "--user=a", flag+"=1h")
		if err == nil || !strings.Contains(err.Error(), "too old for "+flag) {
			t.Errorf("%s: got %v", flag, err)
		}
	}
}
