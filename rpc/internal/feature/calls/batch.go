package calls

// This file implements RecordCalls.

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// A batchCall is one call of a RecordCalls request.
type batchCall struct {
	call *request.Call
	// span is set for an embedding call.
	span   *request.Span
	result record.Result
}

// RecordCalls stores a batch of calls, with the same result as one RecordCall for each call in order.
func (s *Service) RecordCalls(ctx context.Context, req *pb.RecordCallsRequest) (*pb.RecordCallsResponse, error) {
	if err := reserveBatch(ctx, req.Calls); err != nil {
		return nil, err
	}
	tenant, err := s.Graph.Digester(ctx)
	if err != nil {
		return nil, err
	}
	calls, outline := s.readBatch(ctx, tenant, req)
	if callersKey(ctx) == "" {
		return s.storeBatch(ctx, calls, req.StopOnError, s.store)
	}
	// The idempotency key is committed in a separate command. If it shared a command with a call that is refused, that
	// call's error would be stored as the result of the whole batch.
	keyed, err := s.Graph.Begin(ctx, outline)
	if err != nil {
		return nil, err
	}
	if keyed.Replayed != nil {
		return s.storeBatch(ctx, calls, req.StopOnError, findStored)
	}
	reply, err := s.storeBatch(ctx, calls, req.StopOnError, s.store)
	if err != nil {
		return nil, err
	}
	_, err = keyed.Run(func(*txn.Snapshot) (*txn.Plan, error) { return &txn.Plan{Final: true, Atomic: true}, nil })
	return reply, err
}

// callersKey returns the idempotency key that the application chose, if any. A batch needs no key for its retries,
// because each call is recognized by its ids or its content.
func callersKey(ctx context.Context) string {
	if c := txn.CallOf(ctx); !c.ShortLived {
		return c.IdempotencyKey
	}
	return ""
}

// reserveBatch checks the limits of a batch, and reserves the memory to decode all of its JSON text.
func reserveBatch(ctx context.Context, calls []*pb.RecordCallRequest) error {
	if len(calls) > graph.MaxBatchCalls {
		return graph.Invalidf("calls", "has %d calls, must be at most %d", len(calls), graph.MaxBatchCalls)
	}
	var bytes, values int
	for _, c := range calls {
		for _, text := range []string{c.GetInputJson(), c.GetToolsJson()} {
			_, n := rawjson.Shape(text)
			values += n
			bytes += len(text)
		}
	}
	if values > request.MaxTextValues {
		return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE",
			Message: fmt.Sprintf("the JSON has more than %d values: split the request", request.MaxTextValues)}
	}
	return txn.CallOf(ctx).ReserveReply(bytes + values*request.BytesPerValue)
}

// readBatch translates the calls. outline stands for the request in its fingerprint, like the outline that
// [request.Recognizer.ReadRequest] returns.
func (s *Service) readBatch(
	ctx context.Context, tenant subject.Digester, req *pb.RecordCallsRequest,
) (calls []*batchCall, outline *pb.RecordCallsRequest) {
	outline = &pb.RecordCallsRequest{StopOnError: req.StopOnError}
	recognizer := s.Cache.For(tenant)
	for _, one := range req.Calls {
		read := recognizer.ReadRequest
		if one.Continuation != nil {
			read = recognizer.ReadContinuation
		}
		call, short, err := read(ctx, one)
		calls = append(calls, &batchCall{call: call, result: record.Result{Err: err}})
		outline.Calls = append(outline.Calls, cmp.Or(short, &pb.RecordCallRequest{}))
	}
	// An embedding call without ids gets the same derived ids whenever its batch is sent.
	var digest []byte
	for i, c := range calls {
		if !req.Calls[i].Embedding || c.result.Err != nil {
			continue
		}
		if digest == nil {
			digest = tenant.Sum("batch", callersKey(ctx), string(graph.Encode(outline)))
		}
		id := hex.EncodeToString(tenant.Sum("embedding", string(digest), strconv.Itoa(i)))
		c.call.TraceID = cmp.Or(c.call.TraceID, id[:32])
		c.call.SpanID = cmp.Or(c.call.SpanID, id[:16])
		c.span, c.result.Err = request.EmbeddingSpan(c.call)
	}
	return calls, outline
}

type runner func(context.Context, *txn.Txn, record.Batch) (ingest.Results, error)

// findStored is the runner of a retry.
func findStored(_ context.Context, t *txn.Txn, b record.Batch) (ingest.Results, error) {
	results, err := record.FindStored(t, b)
	return ingest.Results{Calls: results.Calls, Spans: results.Spans}, err
}

// storeBatch runs the calls that could be read, and returns the results of all.
func (s *Service) storeBatch(ctx context.Context, calls []*batchCall, stopOnError bool, run runner) (*pb.RecordCallsResponse, error) {
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	isRefusal := func(err error) bool { return s.CallError(err) != nil }
	var accepted []*batchCall
	for _, c := range calls {
		if c.result.Err == nil {
			accepted = append(accepted, c)
		} else if stopOnError || !isRefusal(c.result.Err) {
			break
		}
	}
	b, order := batchOf(accepted)
	b.Sequence = &record.Sequence{Order: order, StopOnError: stopOnError, IsRefusal: isRefusal}
	results, err := run(ctx, t, b)
	if err != nil {
		return nil, err
	}
	all := slices.Concat(results.Calls, results.Spans)
	for i, c := range accepted {
		c.result = all[order[i]]
	}
	return s.batchReply(calls, stopOnError)
}

// batchOf returns the batch of some calls, and the index of each call among the batch's items.
func batchOf(calls []*batchCall) (b record.Batch, order []int) {
	order = make([]int, len(calls))
	for i, c := range calls {
		if c.span == nil {
			order[i] = len(b.Calls)
			b.Calls = append(b.Calls, c.call)
		}
	}
	for i, c := range calls {
		if c.span != nil {
			order[i] = len(b.Calls) + len(b.Spans)
			b.Spans = append(b.Spans, c.span)
		}
	}
	return b, order
}

// batchReply returns the results, or the first error that concerns the whole request.
func (s *Service) batchReply(calls []*batchCall, stopOnError bool) (*pb.RecordCallsResponse, error) {
	reply := &pb.RecordCallsResponse{}
	for _, c := range calls {
		if c.result.Err == nil {
			reply.Results = append(reply.Results, &pb.RecordCallResult{Call: replyOf(c.result)})
			continue
		}
		refusal := s.CallError(c.result.Err)
		if refusal == nil {
			return nil, c.result.Err
		}
		reply.Results = append(reply.Results, &pb.RecordCallResult{Error: refusal})
		if stopOnError {
			break
		}
	}
	return reply, nil
}
