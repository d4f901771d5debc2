package recorded

import (
	"encoding/json"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A JudgeVersion is the part of a score's metadata that says which prompt version and model gave it.
type JudgeVersion struct {
	Model         string `json:"model"`
	PromptVersion int32  `json:"prompt_version"`
}

// JudgeOf returns the judge version of a score, which may be nil. It returns false unless a judge gave the score and its
// metadata names the model.
func JudgeOf(score *pb.StoredScore) (JudgeVersion, bool) {
	var judge JudgeVersion
	if score.GetSource() != "judge" || json.Unmarshal([]byte(score.Metadata), &judge) != nil {
		return JudgeVersion{}, false
	}
	return judge, judge.Model != "" && len(judge.Model) <= maxLabelBytes
}
