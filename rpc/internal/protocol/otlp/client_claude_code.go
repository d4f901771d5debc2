package otlp

import (
	"strings"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

// entryPointKey says how Claude Code was started: cli, sdk-cli for "claude -p", or the Agent SDK's sdk-py or sdk-ts.
const entryPointKey = "app.entrypoint"

// claudeCode reads the log events of Claude Code, as https://code.claude.com/docs/en/monitoring-usage describes them.
var claudeCode = &codingClient{
	prefix: "claude_code.", sessionKey: "session.id", turnKey: "prompt.id",
	userKeys: []string{"user.id", "user.email", "user.account_uuid"},
	renames: [][2]string{
		{"request_id", "gen_ai.response.id"},
		{"input_tokens", "gen_ai.usage.input_tokens"},
		{"output_tokens", "gen_ai.usage.output_tokens"},
		{"cache_read_tokens", "gen_ai.usage.cache_read.input_tokens"},
		{"cache_creation_tokens", "gen_ai.usage.cache_creation.input_tokens"},
		{"cost_usd", "gen_ai.usage.cost"},
		{"tool_use_id", "gen_ai.tool.call.id"},
		{"tool_input", "gen_ai.tool.call.arguments"},
		{"tool_parameters", "gen_ai.tool.call.arguments"},
	},
	classify: classifyClaudeCode,
	hasSpans: true,
}

func classifyClaudeCode(e *clientEvent) {
	a := e.attributes
	e.isEmbedded = e.traceID != "" && e.id != "" && mayBeRunByProgram(a)
	if a["tool_name"] == request.UnnamedMCPTool {
		e.toolName = a.object("tool_parameters").text("mcp_tool_name")
	}
	switch e.name {
	case "user_prompt":
		e.step = promptStep
	case "assistant_response":
		e.step = answerStep
	case "api_request", "api_error":
		e.step = callStep
		e.failed = e.name == "api_error"
		if uncached, ok := a.count("input_tokens"); ok { // GenAI's count includes the cache
			read, _ := a.count("cache_read_tokens")
			written, _ := a.count("cache_creation_tokens")
			a["input_tokens"] = uncached + read + written
		}
		if a["speed"] == "fast" {
			a["gen_ai.request.service_tier"] = "fast"
		}
	case "tool_result":
		e.step = toolStep
	case "tool_decision":
		if a["decision"] == "reject" && a["tool_use_id"] != nil { // no result follows, except in releases without that id
			e.step = toolStep
			e.failed = true
			a["error"] = "the tool call was rejected"
		}
	}
}

// mayBeRunByProgram reports whether an application may run Claude Code, as the Agent SDK does. The entry point is sent only
// on request, and a terminal may be the application's.
func mayBeRunByProgram(a object) bool {
	entry := a.text(entryPointKey)
	return entry == "" || a["terminal.type"] == "non-interactive" || strings.HasPrefix(entry, "sdk-") && entry != "sdk-cli"
}

// translateClaudeCode translates a span of Claude Code so that it agrees with the log event of the same call or tool run.
func (r *Request) translateClaudeCode(s *span, raw *tracepb.Span) reading {
	a := s.attributes
	key := a[claudeCode.sessionKey]
	isSubagent := key != nil && a.text("gen_ai.conversation.id") != a.text(claudeCode.sessionKey)
	if isSubagent {
		a["gen_ai.conversation.id"] = key
	}
	s.setClientUser(claudeCode, s.parentID != "" && mayBeRunByProgram(a))
	got := r.translate(s, raw)
	if c := got.call; c != nil {
		c.RequestID = a.name("request_id")
		c.Rekeyed = isSubagent
		c.PromptName = "" // as in addClientSpan
	}
	if e := got.execution; e != nil {
		e.Create = true
		e.Streamed = true // the span begins before the reply has ended
		e.ReportedTwice = true
	}
	return got
}

// querySourceKey names the part of Claude Code that made a call.
const querySourceKey = "query_source"

// answersUser reports whether a call from a source, which may be unstated, has the user's prompt. A subagent's does not.
func answersUser(source string) bool {
	return source == "" || source == "sdk" || isInteractive(source)
}

// isInteractive reports whether a call from a source answers a person at Claude Code's own prompt.
func isInteractive(source string) bool { return strings.HasPrefix(source, "repl_main_thread") }
