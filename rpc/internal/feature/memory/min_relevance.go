package memory

// This file resolves the min_relevance of a recall.

import pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"

// The defaults of min_relevance for turns. They are above that for memories, because a history has far more text that
// shares a word with a question by chance. Both were chosen on the recall benchmark.
const (
	plainTurnRelevance   = 0.3
	profileTurnRelevance = 0.4
)

// minTurnRelevance returns the least relevance of a turn.
func minTurnRelevance(req *pb.RecallRequest) float64 {
	if req.Profile {
		return minRelevanceOr(req, profileTurnRelevance)
	}
	return minRelevanceOr(req, plainTurnRelevance)
}

// minRelevanceOr returns the request's min_relevance, also if that is 0, or else a default.
func minRelevanceOr(req *pb.RecallRequest, byDefault float64) float64 {
	if req.MinRelevance != nil {
		return *req.MinRelevance
	}
	return byDefault
}
