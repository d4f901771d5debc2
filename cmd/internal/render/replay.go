package render

// This file shows replays, and tests for the cause of a bad answer.

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

// MaxAnswerWidth is the width at which a test shortens the name of a source, or an answer.
const MaxAnswerWidth = 400

// ReplayReport shows a new answer beside the recorded one.
func ReplayReport(r *evaluate.ReplayReport) string {
	if r.Replayed == nil {
		return r.Spending.String()
	}
	answer := func(label, model, text, failure string) string {
		return Fields(label, cmp.Or(model, "unknown model"), "answer", cmp.Or(text, "(no text)"), "failed", failure) + "\n"
	}
	recorded := answer("recorded", r.Recorded.Model, r.Recorded.Text, r.Recorded.Error)
	replayed := answer("replayed", r.Replayed.Model, r.Replayed.Text, r.Replayed.Error)
	return recorded + replayed + r.Spending.String()
}

// TestReport shows the result of `why --test`.
func TestReport(r *evaluate.TestReport) string {
	var rows [][]string
	var notes, parts []string
	for _, v := range r.Variants {
		usual := Truncate(v.UsualAnswer, MaxCellWidth)
		rows = append(rows, []string{v.Name, fmt.Sprintf("%d of %d", v.Bad, v.Decided), usual})
		if v.Undecided > 0 {
			notes = append(notes, "undecided", fmt.Sprintf("%d of the replays %s: %s", v.Undecided, v.Name, v.UndecidedReason))
		}
	}
	for _, key := range r.Undecided {
		notes = append(notes, "not ruled out", r.SourceName(key))
	}
	for _, key := range r.Untested {
		reason := "its text was not found in the input"
		if r.Sources[key].Located {
			reason = "it was not selected, and stays in every replay"
		}
		notes = append(notes, "untested", r.SourceName(key)+": "+reason)
	}
	if len(rows) > 0 {
		parts = append(parts, TableWithCellWidth([]string{"variant", "bad", "most frequent answer"}, rows, MaxAnswerWidth)+"\n")
	}
	if len(notes) > 0 {
		parts = append(parts, Fields(notes...))
	}
	for _, f := range r.Findings {
		parts = append(parts, Fields("cause", r.SourceName(f.Key), "evidence", f.Evidence,
			"without it", Truncate(f.AnswerWithout, MaxAnswerWidth), "reached", reachText(f.Reached, r.ResponseID)),
			"To withhold it from recall:\n  "+f.Quarantine+"\n")
	}
	if r.Summary != "" {
		parts = append(parts, r.Summary)
	}
	return strings.Join(append(parts, r.Spending.String()), "\n")
}

func reachText(r *evaluate.Reach, testedID string) string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("responses %d, memories %d, sessions %d", r.Responses, r.Memories, r.Sessions)
	if r.AtLeast {
		text = "at least: " + text
	}
	for _, e := range r.Examples {
		if e.ID != testedID {
			text += fmt.Sprintf("\n%s %s  %s", e.Type, e.ID, Truncate(Sanitize(e.Text), MaxCellWidth))
		}
	}
	return text
}
