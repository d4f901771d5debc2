package cli

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// emptyServer stores nothing. It gives an empty reply to every unary method.
type emptyServer struct{ grpc.ClientConnInterface }

func (emptyServer) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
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
