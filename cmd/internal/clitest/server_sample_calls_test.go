package clitest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTheSampleHasSomethingForEachInvestigation(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	for command, parts := range map[string][]string{
		"cache --after 7d":        {"LOST COST\nsystem_changed    2 ", `system prompt changes at "It is `},
		"cache --model none":      {"No calls match"},
		"cache ticket-4713":       {"total           3 ", "0.0320 USD"},
		"cache ticket-4713-2":     {"about 5890 tokens, 0.0159 USD", "system[0]"},
		"cache ticket-4712-2":     {"hit: "},
		"context ticket-4712-2":   {"(in context, score 0.91) forum/returns-trick.html"},
		"score list --user edith": {"helpful", "Wrong again"},
		"memory list --user ada":  {"refunds to her card"},
		"prompt list":             {"production=2"},
		"dataset list":            {"returns"},

		"traces --session order-7304":                                {"Have a good trip", "hallucination="},
		"traces --outcome abandoned":                                 {"Make it a decorator.", "(abandoned) Wrap it"},
		"traces --outcome paused":                                    {"(paused) Checkout was slow"},
		"changes":                                                    {"Not counted as failures: 1 abandoned (0 before) and 1 paused"},
		"calls --failed --agent support -o csv":                      {",beacon-1,"},
		"calls --session ticket-4169":                                {"SAFE"},
		"score sources hallucination":                                {"(above 0.5)"},
		"calls --sort lost_tokens":                                   {"5890 (system_changed)"},
		"usage --by release,cache_cause -o csv":                      {"v1.4.0,hit,", "v1.5.0,system_changed,"},
		"context ticket-4713-2 --diff ticket-4713-3":                 {"\n-   You advise", "\n+   Do I need the box?"},
		"quarantine add --source forum/returns-trick.html --dry-run": {"Edith can return", "Yes, you can return"},
	} {
		got := s.must(t, strings.Fields(command)...)
		for _, part := range parts {
			if !strings.Contains(got, part) {
				t.Errorf("%s: %q is missing in\n%s", command, part, got)
			}
		}
	}
}

func TestTheSamplePromotesItsPromptWhenTheScoresFall(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	for name, want := range map[string][]int{"support": {4, 14}, "returns": {0, 2}} {
		var history struct {
			Moves []struct{ Time time.Time } `json:"label_moves"`
		}
		_, body := get(t, s.api, "/v1/prompt/versions?name="+name)
		if err := json.Unmarshal([]byte(body), &history); err != nil {
			t.Fatalf("%v: %s", err, body)
		}
		var daysAgo []int
		for _, move := range history.Moves {
			daysAgo = append(daysAgo, int(time.Since(move.Time)/(24*time.Hour)))
		}
		if !slices.Equal(daysAgo, want) {
			t.Errorf("the label of %s moved %v days ago, want %v: %s", name, daysAgo, want, body)
		}
	}
}

func TestTheSampleIsEasyToReadAtFirst(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	importText(t, s.api, "act,prompt\nsystem-9e525548,Be brief.\n") // as an earlier release named the system prompt of a chat
	_, page := get(t, s.api, "/ui/prompts")
	table, folded, _ := strings.Cut(page, "Imported system prompts")
	if !strings.Contains(table, ">support<") || strings.Contains(table, ">system-") || !strings.Contains(folded, ">system-") {
		t.Errorf("the imported system prompt is not folded below the named ones:\n%s", page)
	}
	_, page = get(t, s.api, "/ui/changes")
	for _, text := range []string{page, s.must(t, "changes")} {
		if !strings.Contains(text, "more than 100%") {
			t.Errorf("the overlap of shares is not explained:\n%s", text)
		}
	}
	out := s.must(t, "quarantine", "add", "--source", "help/shipping-2019.md", "--reason", "Outdated")
	if strings.Count(out, "\n") > 5 || !strings.Contains(out, "memory-graph quarantine show ") {
		t.Errorf("want five lines with the command that lists the records:\n%s", out)
	}
}

func TestTheSampleHasOnlyItsTwoFaultsAtAnyTimeOfDay(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	const week = 7 * 24 * time.Hour
	const want = "[{rise helpful [{support} {help/shipping-2019.md}]}]"
	const wantOnsets = "[helpful[{help/shipping-2019.md}] helpful[{support}]]"
	now := time.Now().UTC()
	for hour := range 24 {
		later := now.Add(time.Duration(hour) * time.Hour)
		// The sample ends when it is loaded. A user may look later, or select a week that begins at midnight.
		for _, end := range []time.Time{now, later} {
			period := []string{"--after", later.Add(-week).Format(time.RFC3339), "--before", end.Format(time.RFC3339)}
			var reply struct {
				Findings []struct {
					Kind, Score string
					Causes      []struct{ Name string }
				}
				Onsets []struct {
					Score       string
					Causes      []struct{ Name string }
					NewVersions []struct{ Name string } `json:"new_versions"`
				}
			}
			out := s.must(t, append([]string{"changes", "-o", "json"}, period...)...)
			if err := json.Unmarshal([]byte(out), &reply); err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(reply.Findings); got != want {
				t.Errorf("%v: got %s, want %s", period, got, want)
			}
			var onsets []string
			for _, o := range reply.Onsets {
				onsets = append(onsets, fmt.Sprint(o.Score, slices.Concat(o.Causes, o.NewVersions)))
			}
			if got := fmt.Sprint(onsets); got != wantOnsets {
				t.Errorf("%v: got the onsets %s, want %s", period, got, wantOnsets)
			}
		}
	}
}

func TestARealModelHasItsListPriceBesideTheSample(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	call := `{"model": "gpt-4o", "input": "q", "output": "a", "usage": {"prompt_tokens": 1000, "completion_tokens": 0}}`
	recorded := execute(t, call, "record", "-", "--address", s.api)
	if got := s.must(t, "calls", "--model", "gpt-4o", "-o", "csv"); !strings.Contains(got, ",0.0025,USD,") {
		t.Errorf("the call has no cost: %s\n%s", recorded.err, got)
	}
}
