package clitest

import (
	"fmt"
	"html"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestChangesCheckFailsOnAFinding(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	var calls []string
	for i := range 75 {
		day := 1 + i/25
		calls = append(calls, fmt.Sprintf(`{"session_key": "s%d", "input": "q", "output": "a", "release": %q,
			"start_time": "2025-03-0%[3]dT12:00:00Z", "end_time": "2025-03-0%[3]dT12:00:%d1Z"}`, i, []string{"v1", "`<img> @all"}[day/3], day, day/3))
	}
	reply, err := http.Post("http://"+s.api+"/v1/calls:batch", "application/json", strings.NewReader(`{"calls": [`+strings.Join(calls, ",")+`]}`))
	if err != nil {
		t.Fatal(err)
	}
	reply.Body.Close()
	for _, c := range []struct {
		day   int
		flags string
		code  int
		text  string
	}{
		{1, "--check", exitFailed, "has 0 before and 25 now"},
		{1, "--check --require-evidence=false", exitOK, "too little data"},
		{1, "--require-evidence", exitFailed, "too little data"},
		{2, "--require-evidence", exitOK, "no clear rise"},
		{2, "--check --require-evidence=false --low-score typo>0.5", exitOK, "neither period has a score with that name"},
		{2, "--check --low-score typo>0.5", exitFailed, "neither period has a score with that name"},
		{3, "", exitOK, "Higher latency\n  11s on average in 25 traces"},
		{3, "--check -o json", exitFailed, `"changes": []`},
		{3, "--check -o markdown", exitFailed, "\n- `release '<img> @all accounts for 100%`\n"},
	} {
		args := fmt.Sprintf("changes --after 2025-03-0%dT00:00:00Z --before 2025-03-0%dT00:00:00Z %s --address %s", c.day, c.day+1, c.flags, s.api)
		if r := execute(t, "", strings.Fields(args)...); r.code != c.code || !strings.Contains(r.out, c.text) {
			t.Errorf("%v: got %d:\n%s%s", c, r.code, r.out, r.err)
		}
	}
}

func TestStoppedRecordingFailsOnlyTheCheckThatRequiresEvidence(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	var calls []string
	for i := range 11 * 24 {
		calls = append(calls, fmt.Sprintf(`{"session_key": "s%d", "input": "q", "output": "a", "end_time": "2025-03-%02dT%02d:00:00Z"}`,
			i, 1+i/24, i%24))
	}
	reply, err := http.Post("http://"+s.api+"/v1/calls:batch", "application/json", strings.NewReader(`{"calls": [`+strings.Join(calls, ",")+`]}`))
	if err != nil {
		t.Fatal(err)
	}
	reply.Body.Close()
	for flag, code := range map[string]int{
		"--check": exitFailed, "--require-evidence": exitFailed, "--check --require-evidence=false": exitOK, "--check-onsets": exitOK, "": exitOK,
	} {
		r := execute(t, "", strings.Fields("changes --before 2025-03-15T00:00:00Z --address "+s.api+" "+flag)...)
		if r.code != code || !strings.HasPrefix(r.out, "recording has stopped; before that, no clear rise") {
			t.Errorf("%s: got %d, want %d:\n%s%s", flag, r.code, code, r.out, r.err)
		}
	}
}

func TestAnUndecidedVersionChangesNoExitCode(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	var calls, scores []string
	for i := range 66 {
		release := []string{"v1", "v2"}[i/60]
		calls = append(calls, fmt.Sprintf(`{"call_id": "c%d", "session_key": "s%[1]d", "input": "q", "output": "a", "release": %q,
			"end_time": "2025-03-0%dT12:00:00Z"}`, i, release, 1+min(i/30, 1)))
		scores = append(scores, fmt.Sprintf(`{"call_id": "c%d", "name": "helpful", "value": %t}`, i, i < 60))
	}
	postRows(t, "http://"+s.api+"/v1/calls:batch", "calls", calls)
	postRows(t, "http://"+s.api+"/v1/scores/batch", "scores", scores[:62])
	r := execute(t, "", "changes", "--after", "2025-03-02T00:00:00Z", "--before", "2025-03-03T00:00:00Z", "--require-evidence", "--address", s.api)
	if r.code != exitOK || !strings.Contains(r.out, "Undecided\n  helpful: ") || !strings.Contains(r.out, "release v2 has bad scores in 2 of 2") {
		t.Errorf("got %d:\n%s%s", r.code, r.out, r.err)
	}
}

func TestAnOnsetComesFirstAndFailsOnlyItsOwnCheck(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	s.must(t, "tenant", "create", "acme")
	const tool = "<b>`find`  it"
	end := time.Date(2025, 3, 15, 0, 0, 0, 0, time.UTC)
	var calls []string
	for i := -60; i < 1200; i++ { // the negative ones are after the period
		at := end.Add(-time.Duration(i)*1000*time.Second - time.Minute).Format(time.RFC3339)
		outcome, failure := `"output": "a"`, ""
		if i < 54 {
			failure = "HTTP 502"
		}
		switch {
		case i%6 == 0:
			outcome = fmt.Sprintf(`"output": {"role": "assistant", "tool_calls": [{"id": "t", "function": {"name": %q, "arguments": "{}"}}]},
				"tool_executions": [{"tool_call_id": "t", "start_time": %q, "end_time": %[2]q, "error": %q}]`, tool, at, failure)
		case i%30 == 1:
			outcome = `"error": "429"`
		}
		service := "shop"
		if i == 6 {
			service = "legal"
		}
		calls = append(calls, fmt.Sprintf(`{"session_key": "s%d", "service": %q, "input": "q", "start_time": %q, "end_time": %[3]q, %s}`,
			i, service, at, outcome))
	}
	for batch := range slices.Chunk(calls, 250) {
		postRows(t, "http://"+s.api+"/v1/calls:batch", "calls", batch)
	}
	run := func(flags string) result {
		return execute(t, "", strings.Fields("changes --service shop --before 2025-03-15 --address "+s.api+" "+flags)...)
	}
	for flags, code := range map[string]int{
		"": exitOK, "--check": exitOK, "--require-evidence": exitOK, "--check-onsets": exitFailed, "--check-onsets -o markdown": exitFailed,
	} {
		r := run(flags)
		above, _, hasVerdict := strings.Cut(r.out, "apart from 1 ongoing onset, no clear rise")
		if r.code != code || !hasVerdict || !strings.Contains(above, "Onset: ") {
			t.Fatalf("%q: got %d, want %d and an onset above the verdict:\n%s%s", flags, r.code, code, r.out, r.err)
		}
		arguments := submatchOf(t, above, "memory-graph (traces [^`\n]*)")
		words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+arguments).Output()
		if err != nil {
			t.Fatal(err)
		}
		listed := s.must(t, append(strings.Split(strings.TrimSpace(string(words)), "\n"), "-o", "json")...)
		if got := strings.Count(listed, `"trace_id"`); got != 8 {
			t.Errorf("%q: %s lists %d traces, want 8", flags, arguments, got)
		}
	}
	for flags, code := range map[string]int{
		"-o json": exitFailed, "-o yaml": exitFailed, "--before 2025-03-14": exitOK, "--tenant acme": exitOK,
		"--after 2025-03-14 -o json": exitFailed,
	} {
		if r := run("--check-onsets " + flags); r.code != code || strings.Contains(r.out, "since") != (code == exitFailed) {
			t.Errorf("%q: got %d, want %d:\n%s%s", flags, r.code, code, r.out, r.err)
		}
	}
	for _, name := range []string{"health", "changes"} {
		_, page := get(t, s.api, "/ui/"+name+"?service=shop&before=2025-03-15")
		above, _, hasVerdict := strings.Cut(page, "Apart from 1 ongoing onset, no clear rise")
		if !hasVerdict || !strings.Contains(above, "&lt;b&gt;`find`") || strings.Contains(page, "<b>`find`") {
			t.Fatalf("%s: want the tool as text above the verdict:\n%s", name, page)
		}
		link := html.UnescapeString(submatchOf(t, above, `href="([^"]*)">Open the traces since then`))
		if _, list := get(t, s.api, "/ui/"+link); strings.Count(list, `class="row"`) != 8 {
			t.Errorf("%s: want 8 traces at %s:\n%s", name, link, list)
		}
	}
}

func postRows(t *testing.T, url, field string, rows []string) {
	body := fmt.Sprintf(`{%q: [%s]}`, field, strings.Join(rows, ","))
	reply, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	reply.Body.Close()
}

func TestAChangedJudgeFailsOnlyTheCheckThatRequiresEvidence(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	var calls, scores []string
	for i := range 50 {
		day := 1 + i/25
		calls = append(calls, fmt.Sprintf(
			`{"call_id": "c%d", "session_key": "s%[1]d", "input": "q", "output": "a", "end_time": "2025-03-0%dT12:00:00Z"}`, i, day))
		scores = append(scores, fmt.Sprintf(
			`{"call_id": "c%d", "name": "polite", "value": %d, "source": "judge", "metadata": {"model": "m", "prompt_version": %d}}`,
			i, day-1, day))
	}
	postRows(t, "http://"+s.api+"/v1/calls:batch", "calls", calls)
	postRows(t, "http://"+s.api+"/v1/scores/batch", "scores", scores)
	const command = "memory-graph score run --replace --score polite --after 2025-03-01T00:00:00Z --model m polite"
	for flags, code := range map[string]int{"--check": exitFailed, "--check -o markdown": exitFailed, "--check --require-evidence=false": exitOK} {
		args := "changes --after 2025-03-02T00:00:00Z --before 2025-03-03T00:00:00Z " + flags + " --address " + s.api
		r := execute(t, "", strings.Fields(args)...)
		if r.code != code || !strings.Contains(r.out, "A judge changed\n") || !strings.Contains(r.out, command) {
			t.Errorf("%s: got %d, want %d:\n%s%s", flags, r.code, code, r.out, r.err)
		}
	}
}

func TestAnEndedOnsetFailsNoCheckAndLinksToItsOwnTime(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	end := time.Date(2025, 3, 15, 0, 0, 0, 0, time.UTC)
	var calls []string
	for age := 1; age <= 240; age++ { // in hours
		outcome := `"output": "a"`
		if age > 48 && age <= 60 || age == 2 {
			outcome = `"error": "429"`
		}
		at := end.Add(-time.Duration(age) * time.Hour).Format(time.RFC3339)
		calls = append(calls, fmt.Sprintf(`{"session_key": "s%d", "input": "q", "start_time": %q, "end_time": %[2]q, %s}`, age, at, outcome))
	}
	postRows(t, "http://"+s.api+"/v1/calls:batch", "calls", calls)

	report := s.must(t, "changes", "--check-onsets", "--before", end.Format(time.RFC3339))
	if !strings.Contains(report, "Ended: More failures") || strings.Contains(report, "Onset: ") {
		t.Fatalf("want only an ended onset:\n%s", report)
	}
	arguments := strings.Fields(submatchOf(t, report, "memory-graph (traces .*)"))
	if got := strings.Count(s.must(t, append(arguments, "-o", "json")...), `"trace_id"`); got != 12 {
		t.Errorf("%s lists %d traces, want 12", arguments, got)
	}

	_, page := get(t, s.api, "/ui/health?before=2025-03-15&time_zone=Asia/Tokyo")
	if !strings.Contains(page, "From about 2025-03-12 21:00 JST to 2025-03-13 08:00 JST") {
		t.Fatalf("want the start and the end in the page's zone:\n%s", page)
	}
	link := html.UnescapeString(submatchOf(t, page, `href="([^"]*)">Open the traces of that time`))
	if _, list := get(t, s.api, "/ui/"+link); strings.Count(list, `class="row"`) != 12 {
		t.Errorf("want 12 traces at %s:\n%s", link, list)
	}
}
