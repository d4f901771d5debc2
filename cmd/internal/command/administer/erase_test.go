package administer

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// failingErasures answers every poll with an error.
type failingErasures struct {
	graphgrpc.ErasureServiceClient
	err error
}

func (f failingErasures) Show(context.Context, *pb.ShowErasureRequest, ...grpc.CallOption) (*pb.Erasure, error) {
	return nil, f.err
}

func TestAnUnfinishedWaitSaysHowToGetTheReceipt(t *testing.T) {
	for _, cause := range []error{context.Canceled, status.Error(codes.Unavailable, "no server answers")} {
		for _, receipt := range []string{filepath.Join(t.TempDir(), "receipt.json"), ""} {
			var stderr strings.Builder
			call := &cli.Call{Program: &cli.Program{Stderr: &stderr}, Erasures: failingErasures{err: cause}}
			flags := erasureFlags{receipt: receipt, wait: true}
			err := finishErasure(t.Context(), call, flags, &pb.Erasure{ErasureId: "e1"}, "1 session")
			if !errors.Is(err, cause) {
				t.Errorf("got the error %v, want %v", err, cause)
			}
			advised := strings.Contains(stderr.String(), "`memory-graph erase show e1 --receipt > FILE`")
			if advised != (receipt != "") {
				t.Errorf("with --receipt %q and %v, got %q", receipt, cause, stderr.String())
			}
		}
	}
}
