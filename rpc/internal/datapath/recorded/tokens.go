package recorded

import (
	"cmp"
	"encoding/json"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// UsageWarningMetadata is the custom metadata that describes the token counts that a response does not account for.
const UsageWarningMetadata = "usage_warning"

// topLevelMetadata is the custom metadata in which a response whose tokens include [message.Steps] has its other counts.
const topLevelMetadata = "usage_top_level"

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
