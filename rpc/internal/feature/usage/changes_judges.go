package usage

// This file finds the scores whose judge changed within the compared periods.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

const (
	maxListedJudges = 5
	// maskMarks are the characters that masking leaves in a model's name.
	maskMarks = "[<*"
)

// A judgeUse counts the scores of one version and model of a judge.
type judgeUse struct {
	previous, current, archived int
}

// judgeUses counts the ratings by judge. It reads every score from the graph, because the index lacks the judge, and a
// judge may change and then change back.
func (s *changeSearch) judgeUses(ratings []comparedRating) (map[recorded.JudgeVersion]judgeUse, error) {
	// In this order, each block of archived facts is decoded once.
	slices.SortFunc(ratings, func(a, b comparedRating) int { return cmp.Compare(a.node, b.node) })
	uses := map[recorded.JudgeVersion]judgeUse{}
	for _, r := range ratings {
		n, _, err := nodeAt(s.View, r.node)
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return nil, err
		}
		judge, isJudged := recorded.JudgeOf(n.GetRecording().GetScore())
		if !isJudged {
			continue
		}
		if strings.ContainsAny(judge.Model, maskMarks) {
			judge.Model = ""
		}
		use := uses[judge]
		if r.trace.IsCurrent {
			use.current++
		} else {
			use.previous++
		}
		if facts.IsArchived(r.node) {
			use.archived++
		}
		uses[judge] = use
	}
	return uses, nil
}

// changedJudge returns an entry if several versions or models of a judge gave the scores of a name.
func (s *changeSearch) changedJudge(key ratedName) ([]*pb.UntestedMeasure, error) {
	uses, err := s.judgeUses(s.ratings[key])
	if err != nil {
		return nil, err
	}
	judges := slices.SortedFunc(maps.Keys(uses), func(a, b recorded.JudgeVersion) int {
		return cmp.Or(cmp.Compare(a.PromptVersion, b.PromptVersion), cmp.Compare(uses[b].previous, uses[a].previous),
			cmp.Compare(a.Model, b.Model))
	})
	if !judgesDiffer(judges) {
		return nil, nil
	}
	var lines []string
	advice := ""
	for _, judge := range judges {
		use := uses[judge]
		lines = append(lines, fmt.Sprintf("version %d with %s gave %d scores before and %d now",
			judge.PromptVersion, cmp.Or(judge.Model, "a masked model"), use.previous, use.current))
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
