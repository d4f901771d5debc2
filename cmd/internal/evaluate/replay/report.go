package replay

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxShownWidth is the width at which the name of a source or the answer without it is shortened, except in JSON.
const maxShownWidth = 400

var summaries = map[outcome]string{
	noSources:     "No cause: the input has no recorded document, memory or tool result that could be removed.",
	notReproduced: "No cause: the control does not reproduce the bad answer, or too rarely for this number of replays (--repeat).",
	staysBad: "No cause: the answer stays bad without all tested sources. Look at the prompt, the question and the model.\n" +
		"If an earlier answer makes the same claim, test that call.",
	notIsolated:  "No cause: the answer improves without all sources, but none of them stands out.",
	inconclusive: "Undecided: too many replays failed, were cut off, or got no verdict.",
	stopped:      "The test stopped early, and is incomplete.",
}

const insignificantDropSummary = "Undecided: fewer answers are bad without the tested sources, but that may be chance. " +
	"More replays are needed (--repeat)."

// A report is the output of a test. Causes, Untested and Undecided have keys of sources.
type report struct {
	ResponseID string       `json:"response_id"`
	Outcome    outcome      `json:"outcome,omitempty"`
	Summary    string       `json:"summary,omitempty"`
	Causes     []string     `json:"causes"`
	Untested   []string     `json:"untested"`
	Undecided  []string     `json:"undecided"`
	Findings   []finding    `json:"findings,omitempty"`
	Replays    int          `json:"replays"`
	Variants   []*variant   `json:"variants,omitempty"`
	MaxCalls   int          `json:"max_calls,omitempty"`
	Warnings   []string     `json:"warnings,omitempty"`
	Spending   spend.Totals `json:"spending"`

	sources map[string]*pb.ContextSource
	tested  []string
}

// A finding describes a cause.
type finding struct {
	Key           string `json:"key"`
	Kind          string `json:"kind"`
	Name          string `json:"name,omitempty"`
	Evidence      string `json:"evidence"`
	AnswerWithout string `json:"answer_without"`
	Reached       *reach `json:"reached,omitempty"`
	Quarantine    string `json:"quarantine_command"`
}

func (t *tester) report(ctx context.Context, result outcome) *report {
	r := &report{
		ResponseID: t.Context.ResponseId, Outcome: result, Summary: summaries[result], Replays: t.replays, Variants: t.variants,
		Causes: []string{}, Untested: []string{}, Undecided: append([]string{}, t.undecided...), Spending: t.Caller.Totals(),
		sources: map[string]*pb.ContextSource{}, tested: t.keys,
	}
	if t.insignificantDrop {
		r.Summary = insignificantDropSummary
	}
	position := map[string]int{}
	for i, source := range t.original.page.Sources {
		position[source.Key] = i
		r.sources[source.Key] = source
		if !slices.Contains(t.keys, source.Key) {
			r.Untested = append(r.Untested, source.Key)
		}
	}
	slices.SortFunc(t.causes, func(a, b cause) int { return position[a.key] - position[b.key] })
	slices.SortFunc(r.Undecided, func(a, b string) int { return position[a] - position[b] })
	for _, v := range r.Variants {
		v.Name = r.variantName(v)
		v.UsualAnswer = render.Truncate(v.commonest(bad, notBad), maxShownWidth)
		v.UndecidedReason = v.commonest(undecided)
	}
	for _, c := range t.causes {
		source := r.sources[c.key]
		evidence := fmt.Sprintf("bad in %d of %s, and in %d of %d without this %s", c.with.Bad,
			plural.Count(c.with.Decided, "replay"), c.without.Bad, c.without.Decided, kindOf(source))
		if len(c.with.Without) > 0 {
			evidence += ", with all other sources removed"
		}
		reached, err := readReach(ctx, t.Server, source)
		if err != nil {
			t.warn("cannot list what %s reached: %v", c.key, err)
		}
		r.Causes = append(r.Causes, c.key)
		r.Findings = append(r.Findings, finding{
			Key: c.key, Kind: source.Kind, Name: source.Name, Evidence: evidence, AnswerWithout: c.without.commonest(notBad),
			Reached: reached, Quarantine: quarantineCommand(t.Server, source, "Caused the bad answer "+r.ResponseID),
		})
	}
	r.Warnings = append(t.warnings, t.Caller.Warnings()...)
	return r
}

// commonest returns the most frequent answer with one of some verdicts. An undecided one is represented by its reason.
func (v *variant) commonest(verdicts ...verdict) (commonest string) {
	counts := map[string]int{}
	for _, s := range v.Answers {
		text := s.Text
		if s.Verdict == undecided {
			text = s.Reason
		}
		if slices.Contains(verdicts, s.Verdict) {
			counts[text]++
		}
		if counts[text] > counts[commonest] {
			commonest = text
		}
	}
	return commonest
}

func kindOf(source *pb.ContextSource) string { return strings.ReplaceAll(source.Kind, "_", " ") }

func (r *report) sourceName(key string) string {
	source := r.sources[key]
	if cmp.Or(source.Name, key) == key {
		return kindOf(source) + " " + key
	}
	return kindOf(source) + " " + source.Name + " " + key
}

func (r *report) variantName(v *variant) string {
	switch len(v.Without) {
	case 0:
		return "unchanged (control)"
	case 1:
		return "without " + r.sourceName(v.Without[0])
	}
	for i, key := range r.tested {
		if i == len(v.Without) || v.Without[i] != key {
			return "only " + r.sourceName(key)
		}
	}
	return "without all sources"
}

func (r *report) text() string {
	var rows [][]string
	var notes, parts []string
	for _, v := range r.Variants {
		usual := render.Truncate(v.UsualAnswer, render.MaxCellWidth)
		rows = append(rows, []string{v.Name, fmt.Sprintf("%d of %d", v.Bad, v.Decided), usual})
		if v.Undecided > 0 {
			notes = append(notes, "undecided", fmt.Sprintf("%d of the replays %s: %s", v.Undecided, v.Name, v.UndecidedReason))
		}
	}
	for _, key := range r.Undecided {
		notes = append(notes, "not ruled out", r.sourceName(key))
	}
	for _, key := range r.Untested {
		reason := "its text was not found in the input"
		if r.sources[key].Located {
			reason = "it was not selected, and stays in every replay"
		}
		notes = append(notes, "untested", r.sourceName(key)+": "+reason)
	}
	if len(rows) > 0 {
		parts = append(parts, render.TableWithCellWidth([]string{"variant", "bad", "most frequent answer"}, rows, maxShownWidth)+"\n")
	}
	if len(notes) > 0 {
		parts = append(parts, render.Fields(notes...))
	}
	for _, f := range r.Findings {
		parts = append(parts, render.Fields("cause", r.sourceName(f.Key), "evidence", f.Evidence,
			"without it", render.Truncate(f.AnswerWithout, maxShownWidth), "reached", f.Reached.text(r.ResponseID)),
			"To withhold it from recall:\n  "+f.Quarantine+"\n")
	}
	if r.Summary != "" {
		parts = append(parts, r.Summary)
	}
	return strings.Join(append(parts, r.Spending.String()), "\n")
}
