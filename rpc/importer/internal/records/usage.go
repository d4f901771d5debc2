package records

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Usage counts tokens as [message.Usage] does. The zero value is a usage that the file does not state.
type Usage struct {
	// Total is the file's own; the record has the sum if that is larger.
	Prompt, Completion, Total        int64
	Cached, CacheCreation, Reasoning int64
	// HourWrites, NoLongWrites, Tier, Steps, WebSearches, ToolInput and Media are those of [message.Counts].
	HourWrites   int64
	NoLongWrites bool
	Tier         string
	Steps        *message.Steps
	WebSearches  *int64
	ToolInput    int64
	Media        *pb.MediaUsage
	// Details has the file's other counts, for custom metadata.
	Details jsonvalue.Fields
}

// UsageFrom converts the token counts of a parsed message; u may be nil.
func UsageFrom(u *message.Usage) Usage {
	if u == nil {
		return Usage{}
	}
	return Usage{Prompt: u.Prompt, Completion: u.Completion, Cached: u.Cached, CacheCreation: u.CacheCreation,
		Reasoning: u.Reasoning}
}

// BaseCounts are the names of the input, output and total counts.
func BaseCounts() []string {
	return []string{"prompt_tokens", "completion_tokens", "input_tokens", "output_tokens", "promptTokens", "completionTokens", "inputTokens", "outputTokens",
		"prompt_eval_count", "eval_count", "total_tokens", "totalTokens", "tokens_in", "tokens_out", "tokensIn", "tokensOut",
		"tokens_input", "tokens_output", "tokens_prompt", "tokens_completion"}
}

// ReadUsage reads the usage object of any provider. It ignores what is not a count.
func ReadUsage(f jsonvalue.Fields) Usage {
	if len(f) == 0 {
		return Usage{}
	}
	counts := make(map[string]any, len(f))
	for key, raw := range f {
		if raw[0] == '{' || message.IsUsageList(key) {
			counts[key] = raw
		} else if n := f.Whole(key); n <= message.MaxTokens {
			counts[key] = n
		}
	}
	for _, key := range []string{"service_tier", "serviceTier", "trafficType", "traffic_type", "speed"} {
		if f.Present(key) {
			counts[key] = f.FirstText(key)
		}
	}
	parsed, err := message.ReadUsage(counts, false)
	if err != nil { // a nested count is invalid
		maps.DeleteFunc(counts, func(key string, _ any) bool { return f[key][0] == '{' })
		parsed, _ = message.ReadUsage(counts, false)
	}
	u := UsageFrom(parsed.Usage)
	u.HourWrites = parsed.HourWrites
	u.NoLongWrites = parsed.NoLongWrites
	u.Tier = parsed.Tier
	u.Steps = parsed.Steps
	u.WebSearches = parsed.WebSearches
	u.ToolInput = parsed.ToolInput
	u.Media = parsed.Media
	u.Total = cmp.Or(f.Whole("total_tokens"), f.Whole("totalTokens"), f.Whole("total"), f.Whole("totalTokenCount"),
		f.Whole("total_token_count"))
	u.Details = f.Without(append(BaseCounts(), "input", "output", "total", "promptTokenCount", "prompt_token_count",
		"candidatesTokenCount",
		"candidates_token_count", "totalTokenCount", "total_token_count")...)
	return u
}

// usageKeys are the members that hold a usage object.
func usageKeys() []string {
	return []string{"usageDetails", "usage_metadata", "usage", "usageMetadata", "token_usage", "tokenUsage", "tokens"}
}

// UsageIn reads the usage of a message or a call: an object in it, or counts among its own members.
func UsageIn(f jsonvalue.Fields) Usage {
	for _, key := range usageKeys() {
		if u := ReadUsage(f.EmbeddedObject(key)); u.Stated() {
			u.WebSearches = cmp.Or(u.WebSearches, message.WebSearchesIn(map[string]any{"tool_usage": f["tool_usage"], "candidates": f["candidates"]}))
			return u
		}
	}
	if string(f["isCreatedByUser"]) == "false" && f.Present("tokenCount") { // LibreChat counts each message by itself
		return ReadUsage(jsonvalue.Fields{"output_tokens": f["tokenCount"]})
	}
	if !slices.ContainsFunc(BaseCounts(), f.Present) {
		return Usage{}
	}
	counts := jsonvalue.Fields{}
	for key, raw := range f {
		if strings.HasSuffix(key, "_tokens") && key != "max_tokens" || slices.Contains(BaseCounts(), key) {
			counts[key] = raw
		}
	}
	return ReadUsage(counts)
}

// Stated reports whether the file gives any token count.
func (u Usage) Stated() bool {
	return max(u.Prompt, u.Completion, u.Total) > 0 || u.Steps != nil
}

// Or returns other unless u is stated. A framework's copy of the counts gets the steps and the speed of the provider's.
func (u Usage) Or(other Usage) Usage {
	if !u.Stated() {
		return other
	}
	if u.Prompt == other.Prompt && u.Completion == other.Completion {
		u.Steps = cmp.Or(u.Steps, other.Steps)
		u.WebSearches = cmp.Or(u.WebSearches, other.WebSearches)
		u.ToolInput = cmp.Or(u.ToolInput, other.ToolInput)
		u.Media = message.HighestMedia(u.Media, other.Media)
		if other.Tier == message.FastTier {
			u.Tier = other.Tier
		}
	}
	return u
}

// billing returns the metadata that a price depends on, where it is not the default.
func (u Usage) billing() (pairs []Pair) {
	if tier := u.SpecialTier(); tier != "" {
		pairs = append(pairs, Entry("service_tier", tier))
	}
	if u.HourWrites > 0 {
		pairs = append(pairs, Entry(message.HourWritesMetadata, strconv.FormatInt(u.HourWrites, 10)))
	}
	if problem := u.Steps.Problem(); problem != "" {
		pairs = append(pairs, Entry(recorded.UsageWarningMetadata, problem))
	}
	if topLevel := u.topLevel(); u.record().TotalTokens > topLevel.TotalTokens {
		for key, value := range recorded.TopLevelMetadata(topLevel) {
			pairs = append(pairs, Entry(key, value))
		}
	}
	return pairs
}

// SpecialTier returns the service tier, or "" for the standard one.
func (u Usage) SpecialTier() string {
	if tier := message.ServiceTier(u.Tier); tier != "default" && tier != "standard" {
		return tier
	}
	return ""
}

// record returns the billed tokens.
func (u Usage) record() *pb.TokenUsage {
	if u.Steps == nil {
		return u.topLevel()
	}
	return UsageFrom(&u.Steps.Billed).topLevel()
}

func (u Usage) topLevel() *pb.TokenUsage {
	r := &pb.TokenUsage{PromptTokens: max(0, u.Prompt), CompletionTokens: max(0, u.Completion),
		CachedTokens: u.Cached, CacheCreationTokens: u.CacheCreation, ReasoningTokens: u.Reasoning}
	r.TotalTokens = max(0, u.Total, r.PromptTokens+r.CompletionTokens)
	return r
}
