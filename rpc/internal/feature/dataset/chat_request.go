package dataset

import (
	"encoding/json"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// chatRequest translates the input of an item.
func chatRequest(it *pb.StoredDatasetItem) *pb.ChatRequest {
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
	r, err := message.ParseRequest(input)
	if err != nil {
		return &pb.ChatRequest{Refusal: "its input is not a text, a list of messages or a request: " + err.Error()}
	}
	var copied struct{ Parameters json.RawMessage }
	_ = json.Unmarshal(raw, &copied) // only an item that was copied from a call has parameters
	r.Omitted = slices.DeleteFunc(r.Omitted, func(name string) bool { return name == "parameters" })
	return recorded.ChatRequest(r, nil, copied.Parameters, !it.Incomplete)
}
