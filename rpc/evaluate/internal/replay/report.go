package replay

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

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

// A Report is the result of a test. Causes, Untested and Undecided have keys of sources.
type Report struct {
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

	// Sources has all sources of the call, by key.
	Sources map[string]*pb.ContextSource `json:"-"`
	tested  []string
}

// A finding describes a cause.
type finding struct {
	Key           string `json:"key"`
	Kind          string `json:"kind"`
	Name          string `json:"name,omitempty"`
	Evidence      string `json:"evidence"`
	AnswerWithout string `json:"answer_without"`
	Reached       *Reach `json:"reached,omitempty"`
	// IsNode says that Key is the id of a node, and not the source of documents.
	IsNode bool `json:"-"`
	// Quarantine is left for a command to fill, because it has that command's flags.
	Quarantine string `json:"quarantine_command"`
}

func (t *tester) report(ctx context.Context, result outcome) *Report {
	r := &Report{
		ResponseID: t.call.ResponseId, Outcome: result, Summary: summaries[result], Replays: t.replays, Variants: t.variants,
		Causes: []string{}, Untested: []string{}, Undecided: append([]string{}, t.undecided...), Spending: t.caller.Totals(),
		Sources: map[string]*pb.ContextSource{}, tested: t.keys,
	}
	if t.insignificantDrop {
		r.Summary = insignificantDropSummary
	}
	position := map[string]int{}
	for i, source := range t.original.page.Sources {
		position[source.Key] = i
		r.Sources[source.Key] = source
		if !slices.Contains(t.keys, source.Key) {
			r.Untested = append(r.Untested, source.Key)
		}
	}
	slices.SortFunc(t.causes, func(a, b cause) int { return position[a.key] - position[b.key] })
	slices.SortFunc(r.Undecided, func(a, b string) int { return position[a] - position[b] })
	for _, v := range r.Variants {
		v.Name = r.variantName(v)
		v.UsualAnswer = v.commonest(bad, notBad)
		v.UndecidedReason = v.commonest(undecided)
	}
	for _, c := range t.causes {
		source := r.Sources[c.key]
		evidence := fmt.Sprintf("bad in %d of %s, and in %d of %d without this %s", c.with.Bad,
			plural.Count(c.with.Decided, "replay"), c.without.Bad, c.without.Decided, kindOf(source))
		if len(c.with.Without) > 0 {
			evidence += ", with all other sources removed"
		}
		reached, err := readReach(ctx, t.conn, source)
		if err != nil {
			t.warn("cannot list what %s reached: %v", c.key, err)
		}
		r.Causes = append(r.Causes, c.key)
		r.Findings = append(r.Findings, finding{
			Key: c.key, Kind: source.Kind, Name: source.Name, Evidence: evidence, AnswerWithout: c.without.commonest(notBad),
			Reached: reached, IsNode: isNode(source),
		})
	}
	r.Warnings = append(t.warnings, t.caller.Warnings()...)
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

// SourceName returns the kind, the name and the key of a source.
func (r *Report) SourceName(key string) string {
	source := r.Sources[key]
	if cmp.Or(source.Name, key) == key {
		return kindOf(source) + " " + key
	}
	return kindOf(source) + " " + source.Name + " " + key
}

func (r *Report) variantName(v *variant) string {
	switch len(v.Without) {
	case 0:
		return "unchanged (control)"
	case 1:
		return "without " + r.SourceName(v.Without[0])
	}
	for i, key := range r.tested {
		if i == len(v.Without) || v.Without[i] != key {
			return "only " + r.SourceName(key)
		}
	}
	return "without all sources"
}
