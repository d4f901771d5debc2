package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// FormatMarkdown is the format of a report for a pull request.
const FormatMarkdown Format = "markdown"

// These limits keep a report within the size of a comment on a pull request.
const (
	maxMarkdownItems = 50
	maxMarkdownRunes = 120
)

// worseFirst returns pairs in the order of the values of DatasetRunPair.change.
func worseFirst(pairs []*pb.DatasetRunPair) []*pb.DatasetRunPair {
	order := []string{"worse", "crashed", "missing", "changed", "better", "same", "unpaired"}
	return slices.SortedStableFunc(slices.Values(pairs), func(a, b *pb.DatasetRunPair) int {
		return slices.Index(order, a.Change) - slices.Index(order, b.Change)
	})
}

func pairsSheet(reply *pb.CompareDatasetRunsResponse) Sheet {
	var items [][]*pb.DatasetRunItem
	for _, pair := range reply.Pairs {
		items = append(items, []*pb.DatasetRunItem{pair.Baseline, pair.Candidate})
	}
	s := resultsSheet(items, reply.Baseline, reply.Candidate)
	s.heading = append(s.heading, "change")
	for i, pair := range reply.Pairs {
		s.rows[i] = append(s.rows[i], pair.Change)
	}
	if slices.ContainsFunc(reply.Pairs, (*pb.DatasetRunPair).GetEdited) {
		s.heading = append(s.heading, "edited")
		for i, pair := range reply.Pairs {
			s.rows[i] = append(s.rows[i], fmt.Sprint(pair.Edited))
		}
	}
	return s
}

func verdictCounts(v *pb.DatasetVerdict) string {
	text := fmt.Sprintf("%d better, %d worse, %d same, %d crashed, %d missing", v.Better, v.Worse, v.Same, v.Crashed, v.Missing)
	if v.Changed > 0 {
		text += fmt.Sprintf(", %d with a changed label", v.Changed)
	}
	if v.Unpaired > 0 {
		text += fmt.Sprintf(", %d new or archived", v.Unpaired)
	}
	return text
}

func scoreComparisons(v *pb.DatasetVerdict, quote func(string) string) Sheet {
	s := Sheet{heading: []string{
		"score", "paired items", "baseline", "candidate", "better", "worse", "p", "exceeds chance",
		"improvement (95% interval)", "detectable drop",
	}}
	for _, c := range v.Scores {
		p, exceeds := fmt.Sprintf("%.3f", c.PValue), "no"
		if c.PValue < 0.001 {
			p = "< 0.001"
		}
		if c.Significant {
			exceeds = "yes"
		}
		improvement := fmt.Sprintf("%+.3g", c.Improvement)
		if c.IntervalLow != nil {
			improvement += fmt.Sprintf(" (%+.3g to %+.3g)", c.GetIntervalLow(), c.GetIntervalHigh())
		}
		detectable := "-"
		if c.DetectableDrop != nil {
			detectable = fmt.Sprintf("%.3g", *c.DetectableDrop)
		}
		s.rows = append(s.rows, []string{
			quote(c.Name), fmt.Sprint(c.Items), fmt.Sprintf("%.4g", c.BaselineMean), fmt.Sprintf("%.4g", c.CandidateMean),
			fmt.Sprint(c.Better), fmt.Sprint(c.Worse), p, exceeds, improvement, detectable,
		})
	}
	return s
}

// comparedRuns summarizes both runs. It counts an item once, however many repetitions it has.
func comparedRuns(reply *pb.CompareDatasetRunsResponse) Sheet {
	s := runsWithCoverage(reply.Baseline, reply.Candidate)
	s.heading = s.heading[1:] // without the dataset
	var repeats [2]int32
	for _, pair := range reply.Pairs {
		repeats[0] += max(0, pair.Baseline.GetAveragedRepetitions()-1)
		repeats[1] += max(0, pair.Candidate.GetAveragedRepetitions()-1)
	}
	for i, run := range []*pb.DatasetRun{reply.Baseline, reply.Candidate} {
		s.rows[i] = s.rows[i][1:]
		if repeats[i] > 0 {
			s.rows[i][slices.Index(s.heading, "items")] = fmt.Sprintf("%d (%s)", run.ItemCount-repeats[i],
				plural.Count(run.ItemCount, "result"))
		}
	}
	return s
}

// scoreChanges lists the scores that differ within a pair, or all if none does.
func scoreChanges(pair *pb.DatasetRunPair, names []string) string {
	var changed, same []string
	for _, name := range names {
		before := resultScoreCell(pair.Baseline, name)
		after := resultScoreCell(pair.Candidate, name)
		if before != after {
			changed = append(changed, fmt.Sprintf("%s → %s (%s)", cmp.Or(before, "-"), cmp.Or(after, "-"), name))
		} else if after != "" {
			same = append(same, after+" ("+name+")")
		}
	}
	return cmp.Or(strings.Join(changed, ", "), strings.Join(same, ", "))
}

// comparedItems is the short form of pairsSheet, with the worse items first.
func comparedItems(reply *pb.CompareDatasetRunsResponse) Sheet {
	names, _ := runScoreNames(reply.Baseline, reply.Candidate)
	s := Sheet{heading: []string{"item", "change", "scores", "baseline", "candidate"}}
	for _, p := range worseFirst(reply.Pairs) {
		change := p.Change
		if p.Edited {
			change += " (edited)"
		}
		s.rows = append(s.rows, []string{
			cmp.Or(p.Baseline, p.Candidate).GetItemId(), change, scoreChanges(p, names), outputCell(p.Baseline), outputCell(p.Candidate),
		})
	}
	return s
}

// RunComparison lists the results of two runs side by side. As a table it fits a width, and begins with the result of the
// check, which may be empty, and the verdict.
func RunComparison(reply *pb.CompareDatasetRunsResponse, check string, width int) Sheet {
	var parts []string
	if v := reply.Verdict; v != nil {
		var lines []string
		for _, line := range []string{check, v.Summary, verdictCounts(v), v.Assumption} {
			for wrapped := range strings.Lines(text.WrapSoft(Sanitize(line), width)) {
				lines = append(lines, strings.TrimSpace(wrapped))
			}
		}
		parts = append(parts, strings.Join(lines, "\n"))
	}
	if len(reply.Verdict.GetScores()) > 0 {
		parts = append(parts, scoreComparisons(reply.Verdict, Sanitize).folded(width))
	}
	s := pairsSheet(reply)
	s.text = paragraphs(append(parts, comparedRuns(reply).folded(width), comparedItems(reply).shortened(width))...)
	return s
}

// RunComparisonMarkdown reports a verdict and the items that need attention. Empty notes are left out.
func RunComparisonMarkdown(reply *pb.CompareDatasetRunsResponse, notes []string) string {
	v := reply.Verdict
	parts := []string{
		fmt.Sprintf("### %s against %s: %s", codeSpan(reply.Candidate.Name), codeSpan(reply.Baseline.Name), v.Outcome),
		verdictCounts(v) + ".",
	}
	for _, note := range append(slices.Clip(notes), v.Assumption) {
		if note != "" {
			parts = append(parts, codeSpan(note))
		}
	}
	if len(v.Scores) > 0 {
		parts = append(parts, scoreComparisons(v, markdownCell).markdown())
	}
	items := Sheet{heading: []string{"item", "change", "reason", "baseline", "candidate"}}
	listed := int(v.Worse + v.Crashed + v.Missing + v.Changed)
	for _, p := range worseFirst(reply.Pairs)[:min(listed, len(reply.Pairs), maxMarkdownItems)] {
		reason := cmp.Or(p.Reason, p.Candidate.GetError())
		if p.Edited && p.Candidate.GetError() != "" {
			reason += "; " + p.Candidate.GetError()
		}
		items.rows = append(items.rows, []string{
			markdownCell(cmp.Or(p.Baseline, p.Candidate).GetItemId()), p.Change, markdownCell(reason),
			markdownCell(valueCell(p.Baseline.GetOutput())), markdownCell(valueCell(p.Candidate.GetOutput())),
		})
	}
	if listed > 0 {
		parts = append(parts, items.markdown())
	}
	if listed > maxMarkdownItems {
		parts = append(parts, fmt.Sprintf("The first %d of %d are listed.", maxMarkdownItems, listed))
	}
	return paragraphs(parts...)
}

func (s Sheet) markdown() string {
	var text strings.Builder
	for _, row := range slices.Concat([][]string{s.heading, slices.Repeat([]string{"---"}, len(s.heading))}, s.rows) {
		text.WriteString("| " + strings.Join(row, " | ") + " |\n")
	}
	return text.String()
}

// codeSpan quotes a text on one line, so that it cannot become markup, a link or a mention.
func codeSpan(text string) string {
	text = Sanitize(strings.Join(strings.Fields(text), " "))
	if text == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(text, "`", "'") + "`"
}

func markdownCell(text string) string {
	if cut := fmt.Sprintf("%.*s", maxMarkdownRunes, text); cut != text {
		text = cut + "…"
	}
	// Renderers disagree on whether a backslash can escape the one before a pipe.
	return strings.NewReplacer(`\|`, `\ \|`, "|", `\|`).Replace(codeSpan(text))
}
