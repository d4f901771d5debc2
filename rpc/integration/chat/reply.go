package chat

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strconv"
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
	// Dropped names the settings that [Request.Adapt] left out. Warnings describes all its changes.
	Dropped, Warnings []string
}

func (r *Reply) warn(predicate string) { r.Warnings = append(r.Warnings, "the model "+predicate) }

func (r *Reply) drop(setting string) {
	r.Dropped = append(r.Dropped, setting)
	r.warn("does not accept the setting " + setting + ", so it was left out")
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
		Error        any
	}
	Error any
	Usage map[string]any
}

func (b replyBody) read(r *Reply) {
	r.Model = b.Model
	r.Usage = b.Usage
	r.Tokens = billedTokens(b.Usage)
	if len(b.Choices) > 0 {
		first := b.Choices[0]
		r.Text = string(first.Message.Content)
		r.Refusal = string(first.Message.Refusal)
		r.ToolCalls = first.Message.ToolCalls
		r.FinishReason = first.FinishReason
	}
}

// billedTokens counts a surplus in the total as reasoning, which Gemini bills as output and reports nowhere else.
func billedTokens(usage map[string]any) *message.Usage {
	counts, _ := message.ReadUsage(usage, false) // without counts, callers charge their estimate
	if u := counts.Usage; u != nil {
		surplus := max(0, counts.Total-u.Prompt-u.Completion)
		u.Completion += surplus
		u.Reasoning += surplus
	}
	return counts.Usage
}

// failure returns an error within a reply of status 200, as the status and the body of a refusal. If the reply has no
// error, the status is 0.
func (b replyBody) failure() (status int, body string) {
	reported := b.Error
	if reported == nil && len(b.Choices) > 0 {
		reported = b.Choices[0].Error
	}
	details, _ := reported.(map[string]any)
	text, _ := reported.(string)
	explanation, _ := details["message"].(string)
	code := message.JSONText(details["code"])
	status, _ = strconv.Atoi(code) // a code may be a name
	switch {
	case status/100 == 4, status/100 == 5: // the code is an HTTP status already
	case text == "" && explanation == "":
		return 0, ""
	case code == "rate_limit_exceeded":
		status = http.StatusTooManyRequests
	case strings.HasPrefix(code, "invalid_"):
		status = http.StatusBadRequest
	default:
		status = http.StatusInternalServerError
	}
	return status, message.JSONText(map[string]any{"error": reported})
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

const reasoningTag = `(?:think|thinking|thought|reasoning)[>\]]`

// A whole <think> block may quote other tags. The opening tag may be part of the prompt template, and the closing one cut off.
var leadingReasoning = regexp.MustCompile(`(?is)^\s*<think>.*?</think>|^.*?[<\[]/` + reasoningTag + `|^\s*[<\[]` + reasoningTag + `.*`)

// WithoutReasoning removes the reasoning that some models write before their answer, in tags such as <think>.
func WithoutReasoning(text string) string { return leadingReasoning.ReplaceAllString(text, "") }
