package console

// This file lists the judges that forms offer, and serves New judge.

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	judgeTag = "judge"
	// maxJudgePrompts bounds the prompts that are searched for judges.
	maxJudgePrompts = 1000
)

var builtInJudges = []string{"relevance", "faithfulness", "correctness"}

// IsJudge reports whether a prompt reads an answer, or is tagged as a judge.
func (*visit) IsJudge(p *pb.Prompt) bool {
	readsAnswer := slices.Contains(p.GetVariables(), "answer") || slices.Contains(p.GetVariables(), "output")
	return readsAnswer || slices.Contains(p.GetTags(), judgeTag)
}

func (c *console) readOwnJudges(v *visit) (names []string) {
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Limit: maxJudgePrompts})
	if err != nil || list.NextPageToken != "" {
		v.noteCut("The list of judges may be incomplete. %s", problem(err))
	}
	local := withLocalReads(v.ctx)
	for _, summary := range list.GetPrompts() {
		p, _ := c.prompts().GetPrompt(local, &pb.PromptRequest{Name: summary.Name, Label: new("latest")}) // it may have been deleted
		if v.IsJudge(p) && !slices.Contains(builtInJudges, p.Name) && p.Name != "same-claim" {
			names = append(names, p.Name)
		}
	}
	return names
}

// Judges returns the built-in judges, the tenant's own, and any further names.
func (v *visit) Judges(further ...string) []string {
	names := slices.Concat(builtInJudges, v.ownJudges())
	for _, name := range nonEmpty(further) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func (c *console) newJudgePage(v *visit) error {
	v.Section = "scores"
	if err := v.needsRole("writer"); err != nil {
		return err
	}
	return v.show("new_judge", "New judge", nil)
}

// createJudge leads to the page Judge, for the traces that the address selects.
func (c *console) createJudge(v *visit) (string, error) {
	name := v.trimmed("name")
	if err := c.checkNewPrompt(v, name); err != nil {
		return "", err
	}
	_, err := c.prompts().CreatePrompt(v.ctx, &pb.Prompt{Name: name, Text: v.field("text"), Tags: []string{judgeTag}})
	return figures{filters: v.query}.To("judge", "judge", name), err
}
