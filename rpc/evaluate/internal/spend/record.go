package spend

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// recordTimeout bounds the recording and pricing of a call, which continue after an interruption.
const recordTimeout = 10 * time.Second

// record stores a call as an aside, under the model that was requested and priced.
func (c *Caller) record(ctx context.Context, call Call, result Result, began time.Time) (*pb.RecordAsideResponse, error) {
	aside := proto.CloneOf(call.Aside)
	aside.CallId = rand.Text()
	aside.Model = call.model()
	aside.Host = c.host
	aside.FinishReason = fmt.Sprintf("%.64s", result.FinishReason)
	aside.StartTime = timestamppb.New(began)
	aside.EndTime = timestamppb.Now()
	if result.Tokens != nil {
		aside.Usage, _ = structpb.NewStruct(billedUsage(result)) // it was decoded from JSON
	}
	if result.Failure != nil {
		aside.Error = failureKind(result.Failure)
	}
	return c.calls.RecordAside(ctx, aside)
}

// billedUsage adds the reasoning that a reply has only in its total, so that the recorded cost is the charged one.
func billedUsage(result Result) map[string]any {
	usage := maps.Clone(result.Usage)
	if result.Tokens.Reasoning > 0 && usage["prompt_tokens"] != nil && usage["total_tokens"] != nil {
		usage["completion_tokens"] = result.Tokens.Completion
		usage["reasoning_tokens"] = result.Tokens.Reasoning
	}
	return usage
}

// failureKind leaves out the endpoint's own text, which may quote the request.
func failureKind(err error) string {
	if s, ok := errors.AsType[*outbound.StatusError](err); ok {
		return cmp.Or(s.Code, fmt.Sprint("status ", s.Status))
	}
	return "no complete answer"
}

func (c *Caller) countUnrecorded(err error) {
	c.totals.Unrecorded++
	if c.totals.Unrecorded == 1 {
		c.Warn(Warning{Text: "the server did not record a model call, so usage will not show it: " + status.Convert(err).Message()})
	}
}
