package recorded

import (
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// UsageWarningMetadata is the custom metadata that describes the token counts that a response does not account for.
const UsageWarningMetadata = "usage_warning"

// topLevelMetadata is the custom metadata in which a response whose tokens include [message.Steps] has its other counts.
const topLevelMetadata = "usage_top_level"

// The custom metadata in which a response has the counts that [PricedInput] needs.
const (
	searchInputMetadata = "usage_search_input"
	largestStepMetadata = "usage_largest_step"
)

// AudioMark ends the service tier of a call whose audio could not be counted below feature level 9, so that it does not get
// the price of text. No other field would do: at that level the usage index must have the same rows as in release 0.10.0.
const AudioMark = "+audio"

// CutAudioMark returns a stored service tier without [AudioMark], and reports whether it had that.
func CutAudioMark(stored string) (tier string, isMarked bool) {
	return strings.CutSuffix(stored, AudioMark)
}

// PricingMetadata returns the custom metadata for a response whose price does not follow from its whole input. searchInput
// is that of [message.SearchInput], and steps may be nil.
func PricingMetadata(searchInput int64, steps *message.Steps) map[string]string {
	if searchInput > 0 {
		return map[string]string{searchInputMetadata: strconv.FormatInt(searchInput, 10)}
	}
	if steps != nil && steps.LargestInput < steps.Billed.Prompt {
		return map[string]string{largestStepMetadata: strconv.FormatInt(steps.LargestInput, 10)}
	}
	return nil
}

// PricedInput returns how many of a response's input tokens are free, and the input that decides its size tier. Anthropic
// compares each step with the threshold, and not their sum.
func PricedInput(input int64, custom map[string]string) (free, size int64) {
	count := func(key string, otherwise int64) int64 {
		if custom[key] == "" {
			return otherwise
		}
		n, err := strconv.ParseInt(custom[key], 10, 64)
		if err != nil || n < 0 || n > input { // a plugin or a later report has changed the response
			return otherwise
		}
		return n
	}
	free = count(searchInputMetadata, 0)
	return free, count(largestStepMetadata, input-free)
}

// TopLevelMetadata returns the custom metadata for a response whose billed tokens exceed its top-level counts, which may be nil.
func TopLevelMetadata(topLevel *pb.TokenUsage) map[string]string {
	return map[string]string{topLevelMetadata: message.JSONText(cmp.Or(topLevel, &pb.TokenUsage{}))}
}

// TopLevelTokens returns the tokens of a response without the steps that the provider's top-level counts leave out. Reports
// of a call are compared by them, because most instrumentations, and releases up to 0.8.0, know no others. r may be nil.
func TopLevelTokens(r *pb.ResponseNode) *pb.TokenUsage {
	text := r.GetMetadata().GetCustom()[topLevelMetadata]
	if text == "" {
		return r.GetTokenUsage()
	}
	topLevel := &pb.TokenUsage{}
	if json.Unmarshal([]byte(text), topLevel) != nil || topLevel.TotalTokens > r.GetTokenUsage().GetTotalTokens() {
		return r.GetTokenUsage()
	}
	return topLevel
}
