package evaluation

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	// defaultOutputTokens is the limit of a request that has none. maxOutputTokens replaces a higher one.
	defaultOutputTokens = 4096
	maxOutputTokens     = 32_768
	// templateTokens and toolTemplateTokens allow for the text that a provider adds around messages and tools.
	templateTokens     = 128
	toolTemplateTokens = 512
	// attachmentTokens is reserved for an image, a sound or a file, whose tokens do not follow from its length.
	attachmentTokens = 50_000
)

// bound returns a copy of a body with an output limit, and the most tokens that it can use. A token has at least one byte.
func bound(body map[string]any) (bounded map[string]any, tokens int64, err error) {
	encoded, err := json.Marshal(body)
	if err != nil {
		return nil, 0, err
	}
	var request struct {
		Limit           float64 `json:"max_tokens"`
		CompletionLimit float64 `json:"max_completion_tokens"`
		Messages        []struct{ Content json.RawMessage }
	}
	if err := json.Unmarshal(encoded, &request); err != nil {
		return nil, 0, err
	}
	bounded = maps.Clone(body)
	// The first three cost tokens beyond the output limit.
	for _, name := range []string{"n", "prediction", "web_search_options", "max_tokens", "max_completion_tokens"} {
		delete(bounded, name)
	}
	output := int64(defaultOutputTokens)
	if asked := cmp.Or(request.CompletionLimit, request.Limit); asked >= 1 {
		output = int64(min(asked, maxOutputTokens))
	}
	// Some servers silently ignore max_completion_tokens. One that needs it refuses max_tokens, and the client adapts.
	bounded["max_tokens"] = output

	tokens = int64(len(encoded)) + templateTokens + output
	if body["tools"] != nil {
		tokens += toolTemplateTokens
	}
	for _, message := range request.Messages {
		for _, part := range attachments(message.Content) {
			tokens += attachmentTokens - int64(len(part))
		}
	}
	return bounded, tokens, nil
}

// attachments returns the parts of a message's content that are images, sounds or files.
func attachments(content json.RawMessage) (parts []json.RawMessage) {
	_ = json.Unmarshal(content, &parts) // a string has no parts
	return slices.DeleteFunc(parts, func(encoded json.RawMessage) bool {
		var part struct{ Type string }
		return json.Unmarshal(encoded, &part) != nil || !slices.Contains([]string{"image_url", "input_audio", "file"}, part.Type)
	})
}

// usedTokens returns what a call is charged: the reported tokens, nothing if it was refused, and otherwise its reservation.
func usedTokens(reply chat.Reply, err error, reserved int64) int64 {
	if t := reply.Tokens; t != nil && t.Prompt+t.Completion > 0 {
		return t.Prompt + t.Completion
	}
	const statusCloudflareTimeout = 524
	mayHaveRun := []int{http.StatusRequestTimeout, http.StatusGatewayTimeout, statusCloudflareTimeout}
	s, hasStatus := errors.AsType[*outbound.StatusError](err)
	refused := hasStatus && !slices.Contains(mayHaveRun, s.Status)
	if reply.Text == "" && (refused || chat.IsOutage(err)) {
		return 0
	}
	return reserved
}

// withoutAccountDetails removes the text of a refusal that may describe the operator's key or account, because tenants see it.
func withoutAccountDetails(err error) error {
	aboutAccount := []int{http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusTooManyRequests}
	s, ok := errors.AsType[*outbound.StatusError](err)
	if !ok || !slices.Contains(aboutAccount, s.Status) {
		return err
	}
	redacted := *s
	redacted.Text = ""
	return redactedError{text: strings.TrimSpace("evaluation endpoint: " + redacted.Error() + " " + s.Code), cause: err}
}

// A redactedError replaces the text of an error, which callers can still classify.
type redactedError struct {
	text  string
	cause error
}

func (e redactedError) Error() string { return e.text }
func (e redactedError) Unwrap() error { return e.cause }
