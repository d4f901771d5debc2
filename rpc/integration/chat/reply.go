package chat

import (
	"encoding/json"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Reply is the first choice of a model's response.
type Reply struct {
	Model, Text, Refusal, FinishReason string
	// ToolCalls are in the form of OpenAI chat.
	ToolCalls []any
	// Usage is as the endpoint reported it, and Tokens is its normal form. Tokens is nil without valid counts.
	Usage  map[string]any
	Tokens *message.Usage
}

// CutOff reports whether the endpoint ended the answer before the model did.
func (r Reply) CutOff() bool {
	switch strings.ToLower(r.FinishReason) {
	case "length", "max_tokens", "model_length", "content_filter", "error", "abort":
		return true
	}
	return false
}

type replyBody struct {
	Model   string
	Choices []struct {
		Message struct {
			Content, Refusal content
			ToolCalls        []any `json:"tool_calls"`
		}
		FinishReason string `json:"finish_reason"`
	}
	Usage map[string]any
}

func (b replyBody) reply() Reply {
	r := Reply{Model: b.Model, Usage: b.Usage}
	r.Tokens, _ = message.ParseUsage(b.Usage) // without counts, callers charge their estimate
	if len(b.Choices) > 0 {
		first := b.Choices[0]
		r.Text = string(first.Message.Content)
		r.Refusal = string(first.Message.Refusal)
		r.ToolCalls = first.Message.ToolCalls
		r.FinishReason = first.FinishReason
	}
	return r
}

// content is the text of a message, which is a string or a list of parts.
type content string

func (c *content) UnmarshalJSON(data []byte) error {
	var parts []struct{ Type, Text string }
	if json.Unmarshal(data, &parts) != nil {
		return json.Unmarshal(data, (*string)(c))
	}
	var text strings.Builder
	for _, part := range parts {
		if part.Type == "text" || part.Type == "output_text" {
			text.WriteString(part.Text)
		}
	}
	*c = content(text.String())
	return nil
}
