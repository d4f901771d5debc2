package importer

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A usage counts tokens as [message.Usage] does. The zero value is a usage that the file does not state.
type usage struct {
	// total is the file's own; the record has the sum if that is larger.
	prompt, completion, total        int64
	cached, cacheCreation, reasoning int64
	// details has the file's other counts, for custom metadata.
	details jsonvalue.Fields
}

func usageFrom(u *message.Usage) usage {
	if u == nil {
		return usage{}
	}
	return usage{prompt: u.Prompt, completion: u.Completion, cached: u.Cached, cacheCreation: u.CacheCreation, reasoning: u.Reasoning}
}

// baseCounts are the names of the input, output and total counts.
func baseCounts() []string {
	return []string{"prompt_tokens", "completion_tokens", "input_tokens", "output_tokens", "promptTokens", "completionTokens", "inputTokens", "outputTokens",
		"prompt_eval_count", "eval_count", "total_tokens", "totalTokens", "tokens_in", "tokens_out", "tokensIn", "tokensOut",
		"tokens_input", "tokens_output", "tokens_prompt", "tokens_completion"}
}

// readUsage reads the usage object of any provider. It ignores what is not a count.
func readUsage(f jsonvalue.Fields) usage {
	if len(f) == 0 {
		return usage{}
	}
	counts := make(map[string]any, len(f))
	for key, raw := range f {
		if raw[0] == '{' {
			counts[key] = raw
		} else if n := f.Whole(key); n <= message.MaxTokens {
			counts[key] = n
		}
	}
	parsed, err := message.ParseUsage(counts)
	if err != nil { // a nested count is invalid
		maps.DeleteFunc(counts, func(key string, _ any) bool { return f[key][0] == '{' })
		parsed, _ = message.ParseUsage(counts)
	}
	u := usageFrom(parsed)
	u.total = cmp.Or(f.Whole("total_tokens"), f.Whole("totalTokens"), f.Whole("total"), f.Whole("totalTokenCount"), f.Whole("total_token_count"))
	u.details = f.Without(append(baseCounts(), "input", "output", "total", "promptTokenCount", "prompt_token_count", "candidatesTokenCount",
		"candidates_token_count", "totalTokenCount", "total_token_count")...)
	return u
}

// usageKeys are the members that hold a usage object.
func usageKeys() []string {
	return []string{"usageDetails", "usage_metadata", "usage", "usageMetadata", "token_usage", "tokenUsage", "tokens"}
}

// usageIn reads the usage of a message or a call: an object in it, or counts among its own members.
func usageIn(f jsonvalue.Fields) usage {
	for _, key := range usageKeys() {
		if u := readUsage(f.EmbeddedObject(key)); u.stated() {
			return u
		}
	}
	if string(f["isCreatedByUser"]) == "false" && f.Present("tokenCount") { // LibreChat counts each message by itself
		return readUsage(jsonvalue.Fields{"output_tokens": f["tokenCount"]})
	}
	if !slices.ContainsFunc(baseCounts(), f.Present) {
		return usage{}
	}
	counts := jsonvalue.Fields{}
	for key, raw := range f {
		if strings.HasSuffix(key, "_tokens") && key != "max_tokens" || slices.Contains(baseCounts(), key) {
			counts[key] = raw
		}
	}
	return readUsage(counts)
}

func (u usage) stated() bool { return u.prompt > 0 || u.completion > 0 || u.total > 0 }

// or returns other unless u is stated.
func (u usage) or(other usage) usage {
	if u.stated() {
		return u
	}
	return other
}

func (u usage) record() *pb.TokenUsage {
	r := &pb.TokenUsage{PromptTokens: max(0, u.prompt), CompletionTokens: max(0, u.completion),
		CachedTokens: u.cached, CacheCreationTokens: u.cacheCreation, ReasoningTokens: u.reasoning}
	r.TotalTokens = max(0, u.total, r.PromptTokens+r.CompletionTokens)
	return r
}
