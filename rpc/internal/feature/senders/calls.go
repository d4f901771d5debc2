package senders

import (
	"context"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// continuationUnknown is the reason of an error after which the SDK sends the whole call.
const continuationUnknown = "CONTINUATION_UNKNOWN"

// Calls is a CallService that counts what it is sent.
type Calls struct {
	graphgrpc.CallServiceServer
	Table *tally.Table
	// Refusals counts the refused calls of a batch, whose request succeeds.
	Refusals *RefusalCounter
}

func (c Calls) begin(ctx context.Context) *tally.Tally {
	t := txn.BeginTally(ctx, c.Table)
	t.Instrumentation = "RecordCall"
	return t
}

// RecordCall counts a call that is stored, or that is refused and will not be sent again.
func (c Calls) RecordCall(ctx context.Context, req *pb.RecordCallRequest) (*pb.RecordCallResponse, error) {
	t := c.begin(ctx)
	defer t.End(nil)
	reply, err := c.CallServiceServer.RecordCall(ctx, req)
	refused := errors.Is(err, graph.Invalid) || errors.Is(err, graph.NotFound) || errors.Is(err, graph.Precondition)
	if err == nil {
		countCall(t, req, reply)
	} else if refused && !txn.HasReason(err, continuationUnknown) {
		countCall(t, req, nil)
	}
	return reply, err
}

// RecordCalls counts each call like RecordCall.
func (c Calls) RecordCalls(ctx context.Context, req *pb.RecordCallsRequest) (*pb.RecordCallsResponse, error) {
	t := c.begin(ctx)
	reply, err := c.CallServiceServer.RecordCalls(ctx, req)
	for i, result := range reply.GetResults() {
		c.Refusals.Count(txn.CallOf(ctx).Tenant, result.GetError().GetReason())
		if result.GetError().GetReason() != continuationUnknown {
			countCall(t, req.Calls[i], result.Call)
		}
	}
	t.End(err)
	return reply, err
}

// countCall counts a call. reply is nil if it was refused.
func countCall(t *tally.Tally, req *pb.RecordCallRequest, reply *pb.RecordCallResponse) {
	sender := tally.Sender{Service: req.GetService()}
	t.Add(sender, tally.Received, 1, nil)
	if reply == nil {
		t.Add(sender, tally.Rejected, 1, nil)
	} else if len(reply.Refused) > 0 {
		t.Add(sender, "refused", 1, &tally.Reference{NodeId: reply.ResponseId})
	}
}
