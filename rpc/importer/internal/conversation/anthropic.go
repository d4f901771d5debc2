package conversation

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// isAnthropic recognizes a message by its blocks.
func isAnthropic(f jsonvalue.Fields) bool {
	if f.FirstText("role") == "" {
		return false
	}
	if f.FirstText("type") == "message" && f.FirstText("role") == "assistant" && f.Present("model") {
		return true
	}
	return AnyMessage(jsonvalue.Elements(f["content"]), func(b jsonvalue.Fields) bool {
		switch b.FirstText("type") {
		case "tool_use", "tool_result", "thinking", "redacted_thinking", "server_tool_use":
			return true
		case "image", "document":
			return b.Object("source") != nil
		}
		return false
	})
}

// anthropicKeys are the members of a message that map to record fields.
func anthropicKeys() []string {
	return []string{"role", "content", "type", "model", "usage", "stop_reason", "timestamp", "created_at", "created", "latency_ms", "duration_ms"}
}

// AnthropicResponse completes spec from the message that holds the model, the usage and the stop reason.
func AnthropicResponse(where string, f jsonvalue.Fields, b *Blocks, spec records.ResponseSpec) records.ResponseSpec {
	spec.Where = where
	spec.Text = b.Text()
	spec.Message = b.Message(message.Assistant)
	spec.Model = f.FirstText("model")
	spec.FinishReason = f.FirstText("stop_reason")
	spec.Usage = records.ReadUsage(f.Object("usage"))
	spec.LatencyMs = cmp.Or(f.Whole("latency_ms"), f.Whole("duration_ms"))
	spec.Custom = append(spec.Custom, b.Custom()...)
	spec.Custom = append(spec.Custom, records.Flatten(f.Without(anthropicKeys()...))...)
	return spec
}
