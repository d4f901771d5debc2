package dataset

import (
	"encoding/json"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// chatRequest translates the input of an item. Without withUploads, a reference to an upload stays as it is.
func (r *reader) chatRequest(it *pb.StoredDatasetItem, withUploads bool) *pb.ChatRequest {
	raw := json.RawMessage(strings.TrimSpace(it.Input))
	if !json.Valid(raw) || string(raw) == "null" {
		return &pb.ChatRequest{Refusal: "it has no input"}
	}
	if message.OrderOf(raw).IsSorted() { // it was put as a Value, which has no order
		raw = message.Order(nil).Apply(raw)
	}
	var input any = raw
	var text string
	if json.Unmarshal(raw, &text) == nil {
		input = text
	}
	request, err := message.ParseRequest(input)
	if err != nil {
		return &pb.ChatRequest{Refusal: "its input is not a text, a list of messages or a request: " + err.Error()}
	}
	if withUploads {
		if refusal, err := recorded.InlineUploads(r.Graph, request.Messages); !r.ok(err) || refusal != "" {
			return &pb.ChatRequest{Refusal: refusal}
		}
	}
	var copied struct{ Parameters json.RawMessage }
	_ = json.Unmarshal(raw, &copied) // only an item that was copied from a call has parameters
	request.Omitted = slices.DeleteFunc(request.Omitted, func(name string) bool { return name == "parameters" })
	return recorded.ChatRequest(request, nil, copied.Parameters, !it.Incomplete)
}
