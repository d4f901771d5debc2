package message

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// Usage counts the tokens of a call.
type Usage struct {
	// Prompt is all input, including Cached and CacheCreation. Completion is all output, including Reasoning.
	Prompt, Completion int64
	// Cached was read from the provider's prompt cache, and CacheCreation written to it.
	Cached, CacheCreation int64
	Reasoning             int64
}

// MaxTokens bounds each count, so that sums cannot overflow.
const MaxTokens = 1 << 48

// ParseUsage normalizes the token counts of any provider. It returns nil if the object has no count that it knows.
// The error is an [*Error].
//
// Anthropic and Bedrock report cached input beside the input count, Gemini reports thoughts beside the output count,
// and Langfuse does both. The names of those members differ from the names under which others report a share of the
// count, and that decides whether they are added.
func ParseUsage(usage map[string]any) (*Usage, error) {
	u, err := parseUsage(usage)
	return u, err.orNil()
}

func parseUsage(o object) (*Usage, *Error) {
	c := counts{object: o}
	cached := c.first("cache_read_input_tokens", "cacheReadInputTokens", "input_cached_tokens", "input_cache_read", "cacheRead")
	created := c.first("cache_creation_input_tokens", "cacheWriteInputTokens", "input_cache_creation", "cacheWrite")
	reasoning := c.first("thoughtsTokenCount", "thoughts_token_count", "output_reasoning_tokens", "output_reasoning", "thoughts")
	u := &Usage{
		Prompt: c.first("prompt_tokens", "input_tokens", "promptTokenCount", "prompt_token_count", "promptTokens", "inputTokens", "input", "prompt_eval_count",
			"tokens_in", "tokensIn", "tokens_input", "tokens_prompt") +
			c.first("toolUsePromptTokenCount", "tool_use_prompt_token_count", "tool"),
		Completion: c.first("completion_tokens", "output_tokens", "candidatesTokenCount", "candidates_token_count", "completionTokens", "outputTokens", "output", "eval_count",
			"tokens_out", "tokensOut", "tokens_output", "tokens_completion") + reasoning,
		Cached: max(cached, c.first("cached_tokens", "prompt_tokens_details.cached_tokens", "input_tokens_details.cached_tokens", "input_token_details.cache_read",
			"cachedContentTokenCount", "cached_content_token_count", "cachedInputTokens", "prompt_cache_hit_tokens", "cached_input_tokens", "cached",
			"prompt_details.cache_read", "inputTokenDetails.cacheReadTokens", "input_tokens_cache_read")),
		CacheCreation: max(created, c.first("cache_creation_tokens", "input_token_details.cache_creation", "prompt_details.cache_write",
			"inputTokenDetails.cacheWriteTokens", "input_tokens_cache_write")),
		Reasoning: max(reasoning, c.first("reasoning_tokens", "completion_tokens_details.reasoning_tokens", "output_tokens_details.reasoning_tokens",
			"output_token_details.reasoning", "reasoningTokens", "reasoning_output_tokens", "completion_details.reasoning",
			"outputTokenDetails.reasoningTokens")),
	}
	if o["prompt_tokens"] == nil { // proxies such as LiteLLM repeat Anthropic's members beside a count that includes them
		u.Prompt += cached + created
	}
	if o["input"] != nil { // Langfuse subtracts every detail from the counts
		u.Prompt += c.first("input_audio_tokens", "input_audio")
		u.Completion += c.first("output_audio_tokens", "output_audio") + c.first("output_accepted_prediction_tokens") + c.first("output_rejected_prediction_tokens")
	}
	if o.value("input_tokens_cache_read", "input_tokens_cache_write") != nil {
		u.addByTotal(c.first("total_tokens"))
	}
	if c.err != nil || !c.found {
		return nil, c.err
	}
	return u, nil
}

// addByTotal corrects the counts of Inspect, which include cached and reasoning tokens or not, by version and provider.
// Its total always does.
func (u *Usage) addByTotal(total int64) {
	if cached := u.Cached + u.CacheCreation; cached > u.Prompt || u.Prompt+cached+u.Completion <= total {
		u.Prompt += cached
	}
	if u.Prompt+u.Completion+u.Reasoning <= total {
		u.Completion += u.Reasoning
	}
}

// counts reads the members of a usage object, and keeps the first error.
type counts struct {
	object
	found bool
	err   *Error
}

// first returns the first of the members that is present, or 0. A path may name a member of a member.
func (c *counts) first(paths ...string) int64 {
	for _, path := range paths {
		v := c.object[path]
		if outer, inner, nested := strings.Cut(path, "."); nested && v == nil {
			v = c.object.object(outer)[inner]
		}
		if v == nil {
			continue
		}
		n, ok := number(v)
		if !ok || n < 0 || n > MaxTokens || n != math.Trunc(n) {
			if c.err == nil {
				c.err = errorf("."+path, "must be a whole number from 0 to %d", int64(MaxTokens))
			}
			return 0
		}
		c.found = true
		return int64(n)
	}
	return 0
}

// number reads a finite number, also from a string.
func number(v any) (n float64, ok bool) {
	var err error
	switch v := v.(type) {
	case float64:
		n = v
	case int64:
		n = float64(v)
	case int:
		n = float64(v)
	case json.Number:
		n, err = v.Float64()
	case string:
		n, err = strconv.ParseFloat(v, 64)
	default:
		return 0, false
	}
	return n, err == nil && !math.IsNaN(n) && !math.IsInf(n, 0)
}
