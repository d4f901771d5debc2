package clitest

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestSpendingLeadsToItsUserAndFailsNoCheck(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	end := time.Date(2025, 3, 15, 0, 0, 0, 0, time.UTC)
	call := func(hoursAgo int, user, environment string, tokens int) string {
		return fmt.Sprintf(`{"session_key": "%s-%d", "session_metadata": {"user": %[1]q}, "environment": %[3]q, "service": "shop",
			"model": "gpt-4o", "input": "q", "output": "a", "usage": {"prompt_tokens": %[4]d}, "start_time": %[5]q, "end_time": %[5]q}`,
			user, hoursAgo, environment, tokens, end.Add(-time.Duration(hoursAgo)*time.Hour).Format(time.RFC3339))
	}
	calls := []string{call(2, "runaway", "production", 4_000_000)}
	for hoursAgo := 1; hoursAgo < 240; hoursAgo++ {
		calls = append(calls, call(hoursAgo, fmt.Sprint("user", hoursAgo%30), "production", 10_000))
	}
	postRows(t, "http://"+s.api+"/v1/calls:batch", "calls", calls)
	report := s.must(t, "changes", "--check-onsets", "--before", end.Format(time.RFC3339))
	if !strings.Contains(report, "Onset: Higher spending, with the application shop") || strings.Contains(report, "runaway") {
		t.Fatalf("want the application and no user:\n%s", report)
	}
	users := s.must(t, strings.Fields(submatchOf(t, report, "memory-graph (usage .*)"))...)
	if _, rows, _ := strings.Cut(users, "\n"); !strings.HasPrefix(rows, "runaway") {
		t.Errorf("want the dearest user first:\n%s", users)
	}
}
