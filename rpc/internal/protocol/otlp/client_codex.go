package otlp

import (
	"maps"
	"net/http"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// codex reads the log events of Codex, as codex-rs/otel in https://github.com/openai/codex emits them.
var codex = &codingClient{
	prefix: "codex.", sessionKey: "conversation.id",
	userKeys: []string{"user.email", "user.account_id"}, // several people may share an account
	renames: [][2]string{
		{"input_token_count", "gen_ai.usage.input_tokens"},
		{"output_token_count", "gen_ai.usage.output_tokens"},
		{"cached_token_count", "gen_ai.usage.cache_read.input_tokens"},
		{"cache_write_token_count", "gen_ai.usage.cache_creation.input_tokens"},
		{"reasoning_token_count", "gen_ai.usage.reasoning.output_tokens"},
		{"service_tier", "gen_ai.request.service_tier"},
		{"call_id", "gen_ai.tool.call.id"},
		{"arguments", "gen_ai.tool.call.arguments"},
		{"output", "gen_ai.tool.call.result"},
		{"http.response.status_code", "status_code"},
	},
	classify: classifyCodex,
}

// providerWord matches a word of a provider's display name, such as "Azure OpenAI".
var providerWord = regexp.MustCompile(`[\pL\pN._]+`)

// failedCommand matches the header of a command's output if its exit code is not 0. Codex reports that as a success.
var failedCommand = regexp.MustCompile(`^((Chunk ID|Wall time): .*\n)*(Exit code:|Process exited with code) -?[1-9]`)

func classifyCodex(e *clientEvent) {
	a := e.attributes
	maps.DeleteFunc(a, func(key string, _ any) bool { return strings.HasPrefix(key, "auth.") })
	status, _ := a.count("http.response.status_code")
	e.failed = a.value("error.message") != nil || status >= http.StatusBadRequest
	switch e.name {
	case "conversation_starts":
		e.step = startStep
		e.host = message.Host(strings.Join(providerWord.FindAllString(a.name("provider_name"), -1), "-"))
	case "user_prompt":
		e.step = promptStep
	case "agent_response":
		e.step = answerStep
	case "sse_event": // the end of a stream is logged twice, and only once with its tokens or its error
		input, hasTokens := a.count("input_token_count")
		output, _ := a.count("output_token_count")
		isWarmUp := input > 0 && output == 0 // the first request of a WebSocket generates nothing
		hasOutcome := e.failed || hasTokens && !isWarmUp
		if a["event.kind"] == "response.completed" && hasOutcome {
			e.step = callStep
		}
	case "api_request": // one that succeeds only opens a stream
		if endpoint := a.text("endpoint"); e.failed && !strings.HasSuffix(endpoint, "models") {
			e.step = callStep
		} else if endpoint == "" || strings.HasSuffix(endpoint, "responses") {
			e.step = requestStep
		}
	case "websocket_request":
		if !e.failed {
			e.step = requestStep
		}
	case "tool_result":
		e.step = toolStep
		e.overlapsCall = true
		e.failed = e.failed || failedCommand.MatchString(a.text("output"))
	}
}
