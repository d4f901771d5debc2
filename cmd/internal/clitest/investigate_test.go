package clitest

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// incidentCalls returns calls of which release v2 fails from 09:15 on a day, and a slower one of the day before.
func incidentCalls(midnight time.Time) string {
	var calls strings.Builder
	add := func(id, release string, minute, seconds int, rest string) {
		start := midnight.Add(9*time.Hour + time.Duration(minute)*time.Minute)
		fmt.Fprintf(&calls, `{"call_id": %q, "session_key": %[1]q, "model": "gpt-4o", "release": %q, "input": "Hi",
			"start_time": %q, "end_time": %q, %s}`, id, release, start.Format(time.RFC3339),
			start.Add(time.Duration(seconds)*time.Second).Format(time.RFC3339), rest)
	}
	const tool = `"output": {"role": "assistant", "tool_calls": [{"id": "t", "type": "function",
		"function": {"name": %q, "arguments": "{\"path\": \"%s\"}"}}]}`
	add("older", "v1", -24*60, 59, `"output": "=1+1", "usage": {"prompt_tokens": 1000}`)
	add("quick", "v1", 1, 2, fmt.Sprintf(tool, "list_files", "/srv"))
	add("sluggish", "v1", 2, 50, fmt.Sprintf(tool, "read_file", "/ETC/hosts"))
	add("first", "v2", 15, 1, `"error": "timeout after 30s (req_1a)"`)
	add("second", "v2", 16, 1, `"error": "timeout after 4.5s (req_2b)"`)
	add("third", "v2", 16, 1, `"error": "overloaded"`)
	return calls.String()
}

// TestEachQuestionTakesOneCommandAndOnePage runs the table of docs/investigate/what-changed.md.
func TestEachQuestionTakesOneCommandAndOnePage(t *testing.T) {
	s, today := startDev(t, on(t.TempDir(), "--in-memory")...), time.Now().UTC().Truncate(day)
	command := func(stdin, line string) string {
		r := execute(t, stdin, append(strings.Fields(line), "--address", s.api)...)
		if r.code != exitOK {
			t.Fatalf("%s: %+v", line, r)
		}
		return r.out
	}
	get := func(path string) string {
		reply, err := http.Get("http://" + s.api + path)
		if err != nil {
			t.Fatal(err)
		}
		defer reply.Body.Close()
		body, _ := io.ReadAll(reply.Body) // a short body fails the comparison
		return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(string(body), " "))
	}
	check := func(got, want, unwanted string) {
		t.Helper()
		if time.Since(today) >= day {
			t.Skip("the date changed during the test")
		}
		got = strings.Join(strings.Fields(got), " ")
		if !regexp.MustCompile(want).MatchString(got) || strings.Contains(got, unwanted) {
			t.Errorf("got %s\nwant %s, without %s", got, want, unwanted)
		}
	}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	command(incidentCalls(today.Add(-day)), "record")
	answers := [][2]string{
		{`sluggish.*quick.*third`, "older"},
		{`timeout after \* \(\*\) 2 2 .*overloaded 1 1 `, "req_"},
		{`v2 3 3 `, "v3"},
		{`gpt-4o 6 3 `, "v2"},
		{`T09:15:00Z 1 1 .*T09:16:00Z 2 2 `, "T09:02"},
		{`read_file.*/ETC/hosts`, "list_files"},
	}
	guide, err := os.ReadFile("../../../docs/investigate/what-changed.md")
	questions := regexp.MustCompile("\\? \\| `(.+)` \\| `(.+)` \\|").FindAllStringSubmatch(string(guide), -1)
	if err != nil || len(questions) != len(answers) {
		t.Fatalf("the guide has %d questions: %v", len(questions), err)
	}
	for i, q := range questions {
		check(command("", q[1]), answers[i][0], answers[i][1])
		check(get("/ui/"+q[2]), answers[i][0], answers[i][1])
	}
	check(get("/v1/calls?order_by=latency&after=yesterday&before=today"), answers[0][0], answers[0][1])
	check(command("", "calls --after yesterday --before yesterday --tool read_file"), "sluggish", "quick")
	check(command("", "calls --failed=false -o csv"), `,0.0025,USD,.*,'=1\+1`, "timeout")
	check(command("", "session list --sort cost --limit 1"), "older.*--page-token", "third")
}
