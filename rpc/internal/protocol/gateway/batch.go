package gateway

// This file decodes a RecordCalls request call by call, so that a call that does not fit the schema fails alone.

import (
	"encoding/json"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// decodeCalls decodes each call as the body of RecordCall. If it returns false, the request must be decoded as any other.
func (x *exchange) decodeCalls(data []byte, req *pb.RecordCallsRequest) bool {
	members, ok := rawjson.SplitObject(data)
	at := slices.IndexFunc(members, func(m rawjson.Member) bool { return m.Name == "calls" && m.Value[0] == '[' })
	if !ok || at < 0 {
		return false
	}
	calls := members[at].Elements
	members[at].Value = nil
	if len(calls) > graph.MaxBatchCalls || protojson.Unmarshal(rawjson.JoinObject(members), req) != nil {
		return false
	}
	x.undecoded = map[int]error{}
	for i, text := range calls {
		call := &pb.RecordCallRequest{}
		req.Calls = append(req.Calls, call)
		if x.fitsAsText(data) && decodeCall(text, call) {
			continue
		}
		if err := x.decodeMessage(text, call, nil); err != nil {
			if !json.Valid(text) {
				return false
			}
			call.Reset() // the handler refuses an empty call
			x.undecoded[i] = err
		}
	}
	return true
}

// explainUndecoded gives the calls that were passed on empty the errors of their decoding.
func (x *exchange) explainUndecoded(reply any) {
	batch, _ := reply.(*pb.RecordCallsResponse)
	for i, result := range batch.GetResults() {
		if err := x.undecoded[i]; err != nil {
			result.Error = CallError(x.gateway.cfg.Chain.Status(err))
		}
	}
}

// CallError returns a gRPC status as the error of one call of a batch. It returns nil if a retry may succeed, or if the
// cause is the caller or the node: such an error fails the request.
func CallError(st error) *pb.RecordCallError {
	e := newErrorBody(status.Convert(st))
	ofCall := []code.Code{
		code.Code_INVALID_ARGUMENT, code.Code_NOT_FOUND, code.Code_ALREADY_EXISTS, code.Code_FAILED_PRECONDITION, code.Code_RESOURCE_EXHAUSTED,
	}
	if e.retry > 0 || e.Reason == graph.ReasonPlanStale || !slices.Contains(ofCall, code.Code(e.Code)) {
		return nil
	}
	return &pb.RecordCallError{Code: e.Code, Status: e.Status, Reason: e.Reason, Field: e.Field, Message: e.Message}
}
