package message

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestStepsOfTheAnsweringModelAreBilledAndOthersReported(t *testing.T) {
	const topLevel = `"input_tokens": 100, "output_tokens": 10`
	const answer = `{"type": "message", ` + topLevel + `}`
	const compaction = `{"type": "compaction", "input_tokens": 1000, "output_tokens": 50, "cache_read_input_tokens": 300,
		"cache_creation_input_tokens": 20, "cache_creation": {"ephemeral_1h_input_tokens": 20}}`
	own, compacted := Usage{Prompt: 100, Completion: 10}, Usage{Prompt: 1420, Completion: 60, Cached: 300, CacheCreation: 20}
	for name, c := range map[string]struct {
		counts, steps string
		billed        Usage
		hourWrites    int64
		leftOut       string
	}{
		"one message":          {topLevel, answer, own, 0, ""},
		"a compaction":         {topLevel, compaction + "," + answer, compacted, 20, ""},
		"only a compaction":    {topLevel, compaction, compacted, 20, ""},
		"a gateway's own sums": {`"prompt_tokens": 1420, "completion_tokens": 60`, compaction + "," + answer, compacted, 20, ""},
		"the input after an advisor": {topLevel, `{"type": "message", "input_tokens": 100, "output_tokens": 4},
			{"type": "advisor_message", "model": "big", "input_tokens": 90, "output_tokens": 70},
			{"type": "message", "input_tokens": 180, "output_tokens": 6}`,
			Usage{Prompt: 280, Completion: 10}, 0, `"advisor_message big" (90 input and 70 output tokens)`},
		"a declined attempt": {topLevel, `{"type": "message", "model": "a", "input_tokens": 120, "output_tokens": 3},
			{"type": "fallback_message", "model": "b", ` + topLevel + `}`, own, 0, `"message a" (120 input`},
		"an unknown type":  {topLevel, answer + `, {"type": "review", "input_tokens": 5}`, own, 0, `"review" (5 input`},
		"an invalid count": {topLevel, answer + `, {"type": "compaction", "input_tokens": -5}, 7`, own, 0, `"compaction" (no readable counts)`},
		"many steps":       {topLevel, answer + strings.Repeat(`, {"type": "review", "input_tokens": 5}`, 100), own, 0, ", 97 more"},
	} {
		var usage map[string]any
		if err := json.Unmarshal([]byte(`{`+c.counts+`, "iterations": [`+c.steps+`]}`), &usage); err != nil {
			t.Fatal(err)
		}
		got, err := ReadUsage(usage, false)
		if err != nil || got.Steps.Billed != c.billed || got.HourWrites != c.hourWrites {
			t.Errorf("%s: got %+v, %d one-hour writes and %v, want %+v and %d", name, got.Steps, got.HourWrites, err, c.billed, c.hourWrites)
		}
		problem := got.Steps.Problem()
		for _, step := range got.Steps.Others {
			problem += step.String()
		}
		if !strings.Contains(problem, c.leftOut) || c.leftOut == "" && problem != "" {
			t.Errorf("%s: got the problem %q, want %q", name, problem, c.leftOut)
		}
		if c.counts == topLevel && *got.Usage != own {
			t.Errorf("%s: got the top-level counts %+v, want %+v", name, got.Usage, own)
		}
	}
}
