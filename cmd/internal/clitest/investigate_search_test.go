package clitest

import (
	"strings"
	"testing"
)

// TestSearchCommand follows docs/investigate/search.md.
func TestSearchCommand(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const call = `{"session_key": "k", "model": "m", "input": "What is your refund policy?\u001b[0m\u001bc", "output": "Refunds take a week."}`
	if r := execute(t, call, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("record: %+v", r)
	}
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"refund", "policy", "--explain"}, exitOK, "      What is your refund policy?\\x1bc\n      in session "},
		{[]string{"refund -policy", "--sessions", "--metadata", "session_key=k"}, exitOK, "        Refunds take a week.\n"},
		{[]string{"refund", "--type", "response", "--model", "m", "--after", "1h", "-o", "json"}, exitOK, `"highlights"`},
		{[]string{"refund", "--limit", "1"}, exitOK, "more: --page-token "},
		{[]string{"refun*", "--order-by", "time", "--limit", "1"}, exitOK, "Refunds take a week."},
		{[]string{"k", "--sessions"}, exitOK, "session_key: k"},
		{[]string{"zebra"}, exitOK, "no matches"},
		{[]string{"--index"}, exitOK, "ready"},
		{nil, exitUsage, "text to search for"},
	} {
		r := execute(t, "", append([]string{"search", "--address", s.api}, c.args...)...)
		if r.code != c.code || !strings.Contains(r.out+r.err, c.want) || strings.Contains(r.out, "\x1b") {
			t.Errorf("%q: got %+v, want exit code %d and %q", c.args, r, c.code, c.want)
		}
	}
}
