package otlp

import "strings"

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
}

func classifyClaudeCode(e *clientEvent) {
	a := e.attributes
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

// querySourceKey names the part of Claude Code that made a call.
const querySourceKey = "query_source"

// answersUser reports whether a call from a source, which may be unstated, has the user's prompt. A subagent's does not.
func answersUser(source string) bool {
	return source == "" || source == "sdk" || strings.HasPrefix(source, "repl_main_thread")
}
