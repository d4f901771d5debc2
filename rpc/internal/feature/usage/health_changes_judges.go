package usage

// This file finds the scores whose judge changed within the compared periods.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
)

const (
	maxListedJudges = 5
	// maskMarks are the characters that masking leaves in a model's name or a digest.
	maskMarks = "[<*"
)

// A judgeUse counts the scores of one version and model of a judge.
type judgeUse struct {
	previous, current, archived int
	// texts has the digests of the judge's prompt, which differ if a prompt that it includes has changed.
	texts map[string]bool
}

// addText notes the digest in a score's metadata. An archived score has none, and a masked one says nothing.
func (u *judgeUse) addText(score *pb.StoredScore) {
	var metadata struct {
		ResponseID   string `json:"response_id"`
		PromptDigest string `json:"prompt_digest"`
	}
	err := json.Unmarshal([]byte(score.Metadata), &metadata)
	isWhole := err == nil && metadata.ResponseID != ""
	if !isWhole || strings.ContainsAny(metadata.PromptDigest, maskMarks) {
		return
	}
	if u.texts == nil {
		u.texts = map[string]bool{}
	}
	u.texts[metadata.PromptDigest] = true
}

// judgeUses counts the ratings by judge. It reads every score from the graph, because the index lacks the judge, and a
// judge may change and then change back.
func (s *changeSearch) judgeUses(ratings []comparedRating) (map[recorded.JudgeVersion]judgeUse, error) {
	// In this order, each block of archived remnants is decoded once.
	slices.SortFunc(ratings, func(a, b comparedRating) int { return cmp.Compare(a.node, b.node) })
	uses := map[recorded.JudgeVersion]judgeUse{}
	for _, r := range ratings {
		n, _, err := nodeAt(s.View, r.node)
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return nil, err
		}
		score := n.GetRecording().GetScore()
		judge, isJudged := recorded.JudgeOf(score)
		if !isJudged {
			continue
		}
		if strings.ContainsAny(judge.Model, maskMarks) {
			judge.Model = ""
		}
		use := uses[judge]
		use.addText(score)
		if r.trace.IsCurrent {
			use.current++
		} else {
			use.previous++
		}
		if remnants.IsArchived(r.node) {
			use.archived++
		}
		uses[judge] = use
	}
	return uses, nil
}

// changedJudge returns an entry if the scores of a name come from several versions, included prompts or models of a judge.
func (s *changeSearch) changedJudge(key ratedName) ([]*pb.UntestedMeasure, error) {
	uses, err := s.judgeUses(s.ratings[key])
	if err != nil {
		return nil, err
	}
	judges := slices.SortedFunc(maps.Keys(uses), func(a, b recorded.JudgeVersion) int {
		return cmp.Or(cmp.Compare(a.PromptVersion, b.PromptVersion), cmp.Compare(uses[b].previous, uses[a].previous),
			cmp.Compare(a.Model, b.Model))
	})
	hasSeveralTexts := func(judge recorded.JudgeVersion) bool { return len(uses[judge].texts) > 1 }
	if !judgesDiffer(judges) && !slices.ContainsFunc(judges, hasSeveralTexts) {
		return nil, nil
	}
	var lines []string
	advice := ""
	for _, judge := range judges {
		use := uses[judge]
		line := fmt.Sprintf("version %d with %s gave %d scores before and %d now",
			judge.PromptVersion, cmp.Or(judge.Model, "a masked model"), use.previous, use.current)
		if hasSeveralTexts(judge) {
			line += fmt.Sprintf(", with %d different texts of the prompts that it includes", len(use.texts))
		}
		lines = append(lines, line)
		if use.archived > 0 {
			advice = ", after you restore their archived sessions"
		}
	}
	if len(lines) > maxListedJudges {
		lines = append(lines[:maxListedJudges], fmt.Sprintf("and %d more", len(lines)-maxListedJudges))
	}
	detail := fmt.Sprintf("%s: several versions or models of the judge gave these scores, which may explain a difference (%s). "+
		"Score both periods again%s: %s", key.name, strings.Join(lines, "; "), advice, s.rescoreAdvice(key.name, judges[len(judges)-1].Model))
	return []*pb.UntestedMeasure{{Measure: "judge", Score: key.name, Detail: detail}}, nil
}

// judgesDiffer reports whether some judges differ in version or model. It treats a masked model as equal to any model,
// as `score run --replace` does.
func judgesDiffer(judges []recorded.JudgeVersion) bool {
	models := 0
	for _, judge := range judges {
		if judge.PromptVersion != judges[0].PromptVersion {
			return true
		}
		if judge.Model != "" {
			models++
		}
	}
	return models > 1
}
