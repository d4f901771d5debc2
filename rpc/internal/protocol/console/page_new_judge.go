package console

// This file lists the judges that forms offer, and serves New judge.

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

const (
	judgeTag = "judge"
	// maxJudgePrompts bounds the prompts that are searched for judges.
	maxJudgePrompts = 1000
)

// builtInJudges are those that score answers, and resolvedJudge scores sessions.
var builtInJudges = []string{"relevance", "faithfulness", "correctness"}

const resolvedJudge = "resolved"

// IsJudge reports whether a prompt reads an answer or a conversation, is a check, or is tagged as a judge.
func (*visit) IsJudge(p *pb.Prompt) bool {
	readsAnswer := slices.Contains(p.GetVariables(), "answer") || slices.Contains(p.GetVariables(), "output")
	return readsAnswer || evaluate.KindOf(p.GetVariables()) != evaluate.OfAnswers || slices.Contains(p.GetTags(), judgeTag)
}

// readOwnJudges returns the version of each judge that runs.
func (c *console) readOwnJudges(v *visit) (judges []*pb.Prompt) {
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Limit: maxJudgePrompts})
	if err != nil || list.NextPageToken != "" {
		v.noteCut("The list of judges may be incomplete. %s", problem(err))
	}
	local := withLocalReads(v.ctx)
	for _, summary := range list.GetPrompts() {
		version := cmp.Or(summary.Labels["production"], summary.Labels["latest"])
		p, _ := c.prompts().GetPrompt(local, &pb.PromptRequest{Name: summary.Name, Version: &version}) // it may have been deleted
		if v.IsJudge(p) && p.Name != "same-claim" {
			judges = append(judges, p)
		}
	}
	return judges
}

// judgesOf returns the names of the tenant's own judges of some kinds.
func (v *visit) judgesOf(kinds ...evaluate.Kind) (names []string) {
	for _, p := range v.ownJudges() {
		if slices.Contains(kinds, evaluate.KindOf(p.Variables)) {
			names = append(names, p.Name)
		}
	}
	return names
}

// Checks returns the judges that need no model.
func (v *visit) Checks() []string { return v.judgesOf(evaluate.Check) }

// Judges returns the built-in judges of single answers, the tenant's own, and any further names.
func (v *visit) Judges(further ...string) (names []string) {
	for _, name := range slices.Concat(builtInJudges, v.judgesOf(evaluate.OfAnswers, evaluate.Check), nonEmpty(further)) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// TrafficJudges is Judges with those of sessions. Without models it returns only the checks.
func (v *visit) TrafficJudges(models []string, further ...string) []string {
	if len(models) == 0 {
		return v.Checks()
	}
	return v.Judges(slices.Concat([]string{resolvedJudge}, v.judgesOf(evaluate.OfSessions), further)...)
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
	p, err := typedJudge(v, name)
	if err != nil {
		return "", err
	}
	_, err = c.prompts().CreatePrompt(v.ctx, p)
	return figures{filters: v.query}.To("judge", "judge", name), err
}

// typedJudge returns the prompt of either form.
func typedJudge(v *visit, name string) (*pb.Prompt, error) {
	p := &pb.Prompt{Name: name, Text: v.field("text"), Tags: []string{judgeTag}}
	if !v.Submitted("check") {
		return p, nil
	}
	conditions := evaluate.Conditions{Matches: v.field("matches"), NotMatches: v.field("not_matches"), JSONSchema: []byte(v.trimmed("json_schema"))}
	if typed := v.trimmed("max_length"); typed != "" {
		length, err := strconv.Atoi(typed)
		if err != nil {
			return nil, badRequest("The maximum length must be a whole number.")
		}
		conditions.MaxLength = &length
	}
	if err := conditions.Validate(); err != nil {
		return nil, badRequest("This check cannot run: %s", err)
	}
	config, err := json.Marshal(map[string]any{"check": conditions})
	p.Text = "{{check}}"
	p.ConfigJson = string(config)
	return p, err
}
