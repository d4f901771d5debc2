package dataset

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

// putResults stores a run with the fields of a result for each of the items 0, 1 and so on. "-" leaves one out.
func (f *fixture) putResults(run string, fields ...string) {
	for i, result := range fields {
		do(f, f.PutItem, `{"dataset": "d", "id": "%d"}`, i)
		if result != "-" {
			do(f, f.PutRun, `{"run": {"dataset": "d", "name": %q}, "items": [{"item_id": "%d", %s}]}`, run, i, result)
		}
	}
}

func scored(value any) string { return fmt.Sprintf(`"scores": {"s": %#v}`, value) }

const bothRuns = `"dataset": "d", "baseline": "a", "candidate": "b"`

func TestPairsAreClassifiedAndPagedWorseFirst(t *testing.T) {
	f := start(t)
	one, crash := scored(1), `"error": "e"`
	f.putResults("a", one, scored(0), crash, scored("pass"), one, one, one, one, "-", one)
	f.putResults("b", one, one, one, scored("fail"), "-", `"output": 1`, crash, scored(0.9), one, "-")
	do(f, f.PutItem, `{"dataset": "d", "id": "9", "archived": true}`)
	var changes []string
	for token := ""; changes == nil || token != ""; {
		reply := do(f, f.CompareRuns, `{%s, "worse_first": true, "limit": 3, "page_token": %q}`, bothRuns, token)
		for _, p := range reply.Pairs {
			changes = append(changes, p.Baseline.GetItemId()+p.Change)
		}
		token = reply.NextPageToken
	}
	f.want("[7worse 6crashed 4missing 5missing 3changed 1better 2better 0same 9unpaired unpaired]", changes)
	for option, want := range map[string]string{
		`"limit": 1`:                "1 2 1 3",
		`"tolerance": 0.1`:          "0 2 1 3",
		`"good_labels": ["s=pass"]`: "2 2 0 4",
	} {
		v := do(f, f.CompareRuns, `{%s, %s}`, bothRuns, option).Verdict
		f.want("incomplete 1 2 "+want, v.Outcome, v.Crashed, v.Missing, v.Worse, v.Better, v.Changed, v.Scores[0].Items)
	}
	for _, option := range []string{`"scores": ["typo"]`, `"good_labels": ["s"]`, `"tolerance": "NaN"`} {
		_, err := try(f, f.CompareRuns, `{%s, %s}`, bothRuns, option)
		f.g.WantRefusal(err, graph.Invalid, "")
	}
}

func TestOnlyEnoughItemsExceedChance(t *testing.T) {
	f := start(t)
	verdict := func(items int, options string) *pb.DatasetVerdict {
		f.putResults("a", slices.Repeat([]string{scored(true)}, items)...)
		f.putResults("b", slices.Repeat([]string{scored(false)}, items)...)
		return do(f, f.CompareRuns, `{%s %s}`, bothRuns, options).Verdict
	}
	f.putResults("a", scored(true)+`, "trace_id": "a repetition is no further item"`)
	f.putResults("b", scored(false)+`, "trace_id": "again"`)
	f.want("inconclusive worse better", verdict(5, "").Outcome, verdict(6, "").Outcome, verdict(6, `, "lower_is_better": ["s"]`).Outcome)
	f.putResults("a", `"scores": {"other": 0}`)
	f.putResults("b", `"scores": {"other": 1}`)
	f.want("inconclusive", verdict(6, "").Outcome)
}

// putRepetitions stores numbered results of the item 0, one at a time.
func (f *fixture) putRepetitions(run string, fields ...string) {
	for i, result := range fields {
		f.putResults(run, fmt.Sprintf(`"repetition": %d, %s`, i+1, result))
	}
}

func TestRepetitionsAreAveragedPerItem(t *testing.T) {
	f := start(t)
	f.putRepetitions("a", scored(0), scored(1), scored(1), scored(0))
	for want, candidate := range map[string][]string{
		"same 0.5":   {scored(1), scored(0)},
		"worse 0.25": {scored(0), scored(0.5)},
		"crashed 1":  {`"error": "e"`, scored(1)},
	} {
		f.putRepetitions(want, candidate...)
		reply := do(f, f.CompareRuns, `{"dataset": "d", "baseline": "a", "candidate": %q}`, want)
		p := reply.Pairs[0]
		f.want(want, p.Change, p.Candidate.Scores["s"].AsInterface())
		f.want("1 0.5 4 2", len(reply.Pairs), reply.Verdict.Scores[0].BaselineMean, p.Baseline.AveragedRepetitions, p.Candidate.AveragedRepetitions)
		if p.Change != "same" {
			f.want("1", p.Candidate.Repetition)
		}
	}
}

func TestResultsWithoutNumbersAreComparedByTheirMeans(t *testing.T) {
	f := start(t)
	for i := range 2 {
		f.putResults("a", fmt.Sprintf(`"trace_id": "a%d", %s`, i, scored(i)))
		f.putResults("b", fmt.Sprintf(`"trace_id": "b%d", %s`, i, scored(1-i)))
	}
	reply := do(f, f.CompareRuns, `{%s}`, bothRuns)
	f.want("2 2 same", len(reply.Pairs), reply.Verdict.Same, reply.Verdict.Outcome)
}

func TestARepetitionIsListedAndReplacedByItsNumber(t *testing.T) {
	f := start(t)
	f.putRepetitions("a", `"trace_id": "old", "span_id": "s", "error": "e"`, `"trace_id": "kept"`)
	f.putRepetitions("a", `"trace_id": "new"`, scored(1))
	var listed []any
	for _, result := range do(f, f.GetRun, `{"dataset": "d", "run": "a", "brief": true}`).Items {
		listed = append(listed, result.Repetition, result.TraceId+result.SpanId+result.Error)
	}
	f.want("1 new 2 kept", listed...)
	for _, number := range []int{-1, maxRepetition + 1} {
		_, err := try(f, f.PutRun, `{"run": {"name": "r"}, "items": [{"item_id": "0", "repetition": %d}]}`, number)
		f.g.WantRefusal(err, graph.Invalid, "")
	}
}

func TestAVerdictNamesMissingEvidence(t *testing.T) {
	f := start(t)
	results := func(right int, others string) []string {
		return append(slices.Repeat([]string{scored(1)}, right), slices.Repeat([]string{others}, 8-right)...)
	}
	f.putResults("b", results(0, scored(0))...)
	for i, c := range []struct {
		baseline []string
		want     string
	}{
		{results(0, `"error": "e"`), "[unpaired]"},
		{results(3, `"output": 1`), "[unpaired]"},
		{results(0, scored(0)), "[worst_baseline]"},
		{results(5, scored(0)), "[few_items]"},
		{results(6, scored(0)), "[]"},
	} {
		f.putResults(fmt.Sprint(i), c.baseline...)
		var kinds []string
		for _, gap := range do(f, f.CompareRuns, `{"dataset": "d", "baseline": "%d", "candidate": "b"}`, i).Verdict.MissingEvidence {
			kinds = append(kinds, gap.Kind)
		}
		f.want(c.want, kinds)
	}
}

func TestAComparisonReadsDefinitions(t *testing.T) {
	const labels = `"labels": [{"label": "x", "good": true}, {"label": "y"}]`
	for _, c := range []struct {
		was, is                   any
		definition, options, want string
	}{
		{0, 1, `"min": 0`, "", "better true"},
		{0, 1, `"direction": "lower"`, "", "worse false"},
		{0, 1, `"direction": "higher"`, `, "lower_is_better": ["s"]`, "worse false"},
		{"x", "y", labels, "", "worse false"},
		{"x", "y", labels + `, "direction": "lower"`, "", "worse false"},
		{"x", "y", labels, `, "good_labels": ["s=y"]`, "better false"},
	} {
		f := start(t)
		do(f, (&score.Service{Graph: f.g}).SetDefinition, `{"name": "s", %s}`, c.definition)
		f.putResults("a", scored(c.was))
		f.putResults("b", scored(c.is))
		reply := do(f, f.CompareRuns, `{%s %s}`, bothRuns, c.options)
		f.want(c.want, reply.Pairs[0].Change, reply.Verdict.Assumption != "")
	}
}

func TestATextGivesOnlyTheVariablesThatItDetermines(t *testing.T) {
	for _, c := range [][4]string{ // the template, the text, the known value of b, and the result
		{"At {{a}}. Say: {{ b }}", "At X. Y. Say: é\n{{a}}", "", "map[a:X. Y b:é\n{{a}}] true"},
		{"{{a}} {{b}}!{{c}}", "x y z!", "", "map[c:] true"},
		{"{{a}} {{b}}", "x y z", "z", "map[a:x y] true"},
		{"{{a}}{{b}}", "xy", "", "map[] true"},
		{"<{{a}}>", "before <x> after", "", "map[a:x] true"},
		{"ab{{a}}ba", "aba", "", "map[] false"},
		{"{{a}}-{{b}}-{{c}}", strings.Repeat("x", 9) + "-", "", "map[] false"},
	} {
		known := map[string]string{}
		if c[2] != "" {
			known["b"] = c[2]
		}
		if got := fmt.Sprint(matchText(c[0], c[1], known)); got != c[3] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}

func TestUnreliableRepetitionsAreMissingEvidence(t *testing.T) {
	f := start(t)
	f.putRepetitions("whole", scored(3), scored(3))
	f.putRepetitions("holes", scored(3), `"output": 1`)
	f.putRepetitions("crash", scored(3), `"error": "e"`)
	f.putRepetitions("range", scored(0), scored(6))
	do(f, (&score.Service{Graph: f.g}).SetDefinition, `{"name": "s", "min": 1, "max": 5}`)
	for _, c := range [][3]string{
		{"whole", "holes", "unscored same"},
		{"holes", "whole", "unscored same"},
		{"whole", "crash", "few_items incomplete"},
		{"whole", "range", "out_of_range inconclusive"},
		{"range", "whole", "out_of_range inconclusive"},
	} {
		v := do(f, f.CompareRuns, `{"dataset": "d", "baseline": %q, "candidate": %q}`, c[0], c[1]).Verdict
		f.want(c[2], v.MissingEvidence[0].Kind, v.Outcome)
	}
}

func TestBothSidesOfARepeatedPairShowRoundedNumbers(t *testing.T) {
	f := start(t)
	const result = `"scores": {"risk": 0.1, "tone": "polite"}`
	f.putRepetitions("a", result, result, result)
	f.putRepetitions("b", result)
	p := do(f, f.CompareRuns, `{%s, "good_labels": ["tone=polite"]}`, bothRuns).Pairs[0]
	for _, side := range []*pb.DatasetRunItem{p.Baseline, p.Candidate} {
		f.want("0.1 1", side.Scores["risk"].AsInterface(), side.Scores["tone"].AsInterface())
	}
}

func TestEditedItemsAreMissingEvidence(t *testing.T) {
	const original = `"json": {"input": "{\"a\":\"é\",\"n\":9007199254740993}", "expected_output": "25", "variables": "{\"v\":1}"}`
	for name, c := range map[string]struct {
		edits []string
		want  int
	}{
		"input":           {[]string{`"input": "other"`}, 1},
		"a large number":  {[]string{`"json": {"input": "{\"a\":\"é\",\"n\":9007199254740992}"}`}, 1},
		"variables":       {[]string{`"variables": {"v": 2}`}, 1},
		"expected output": {[]string{`"expected_output": 30`, `"metadata": {"m": 1}`}, 1},
		"cleared":         {[]string{`"json": {"expected_output": "null"}`}, 1},
		"equal row":       {[]string{original}, 0},
		"other spelling":  {[]string{`"json": {"input": "{\"n\": 9007199254740993, \"a\": \"\\u00e9\"}"}`}, 0},
		"metadata":        {[]string{`"metadata": {"m": 1}`, `"archived": true`, `"archived": false`}, 0},
		"undone":          {[]string{`"expected_output": 30`, original}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			edit := func(fields string) { do(f, f.PutItem, `{"dataset": "d", "id": "0", %s}`, fields) }
			run := func(name string) {
				f.putResults(name, `"repetition": 2, "output": 1, `+scored(1))
				f.putResults(name, slices.Repeat([]string{`"repetition": 1, "output": 1, ` + scored(1)}, 8)...)
			}
			verdict := func() *pb.DatasetVerdict { return do(f, f.CompareRuns, `{%s, "limit": 1}`, bothRuns).Verdict }
			edit(original)
			run("a")
			for _, fields := range c.edits {
				edit(fields)
			}
			run("b")
			edit(`"input": "after both runs"`)
			v := verdict()
			f.want(fmt.Sprint("same 8 ", c.want, " ", c.want), v.Outcome, v.Same, v.EditedItems, len(v.MissingEvidence))
			for _, gap := range v.MissingEvidence {
				f.want("edited_items true", gap.Kind, strings.Contains(gap.Message, "1 of 8 paired items"))
				f.want("true", strings.Contains(gap.Message, "repeat both runs"))
			}
			run("a")
			f.want("1 true", verdict().EditedItems, strings.Contains(verdict().MissingEvidence[0].Message, `repeat the run "b"`))
			run("b")
			f.want("0 0", verdict().EditedItems, len(verdict().MissingEvidence))
		})
	}
}

func TestAnEditedPairIsMarkedOnEveryPage(t *testing.T) {
	f := start(t)
	f.putResults("a", scored(1), scored(1), scored(1))
	f.g.Now = f.g.Now.Add(time.Minute)
	do(f, f.PutItem, `{"dataset": "d", "id": "1", "input": "new"}`)
	f.putResults("b", scored(1), scored(1), scored(1))
	var reasons []string
	token := ""
	for range 3 {
		page := do(f, f.CompareRuns, `{%s, "limit": 1, "page_token": %q}`, bothRuns, token)
		reasons = append(reasons, page.Pairs[0].Reason)
		token = page.NextPageToken
	}
	f.want("|the item was edited|", strings.Join(reasons, "|"))
}

func TestAResultCountsWithTheVersionThatItRead(t *testing.T) {
	f := start(t)
	read := do(f, f.PutItem, `{"dataset": "d", "id": "0", "input": "old"}`).UpdatedAt.AsTime().Format(time.RFC3339Nano)
	f.putResults("a", scored(1))
	f.g.Now = f.g.Now.Add(time.Minute)
	do(f, f.PutItem, `{"dataset": "d", "id": "0", "input": "new"}`)
	f.putResults("b", fmt.Sprintf(`"item_as_of": %q, %s`, read, scored(1)))
	f.want("0", do(f, f.CompareRuns, `{%s}`, bothRuns).Verdict.EditedItems)
}
