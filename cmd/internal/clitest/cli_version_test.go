package clitest

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestVersionFlag(t *testing.T) {
	r := execute(t, "", "--version")
	if want := "memory-graph " + testVersion + "\n"; r.code != exitOK || r.out != want {
		t.Errorf("exit code %d, output %q, want %q", r.code, r.out, want)
	}
}

func TestVersion(t *testing.T) {
	r := execute(t, "", "version", "-o", "json")
	var v struct{ Version, Commit, Go string }
	if err := json.Unmarshal([]byte(r.out), &v); err != nil || v.Version == "" || v.Go == "" || v.Commit == "" {
		t.Errorf("%v: %s", err, r.out)
	}
	if r := execute(t, "", "version"); !strings.Contains(r.out, "memory-graph  "+testVersion) {
		t.Errorf("got %q", r.out)
	}
}
