package clitest

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestAMistakeGetsItsRemedy(t *testing.T) {
	t.Setenv("MEMORY_GRAPH_ADDRESS", startFake(t).address)
	for _, c := range []struct {
		line, want string
		code       int
	}{
		{"sesion list --limit 1", `"sesion" for "memory-graph"; did you mean session?`, exitUsage},
		{"--tenant a sesion list", "did you mean session?", exitUsage},
		{"cluster staus -o json", "did you mean status?", exitUsage},
		{"archive policy lsit", "did you mean list", exitUsage},
		{"erase sesion x", "did you mean session?", exitUsage},
		{"members", "did you mean cluster members?", exitUsage},
		{"session list --limmit 1", "did you mean --limit?", exitUsage},
		{"cluster --tenant a", "unknown flag: --tenant", exitUsage},
		{"template get", "usage: memory-graph template get ID", exitUsage},
		{"template get a b", "usage: memory-graph template get ID", exitUsage},
		{"template list a", "usage: memory-graph template list", exitUsage},
		{"help sesion", "did you mean session?", exitUsage},
		{"help nosuch", `unknown command "nosuch"`, exitUsage},
		{"help session nosuch", `unknown command "nosuch"`, exitUsage},
		{"help session list", "", exitOK},
		{"help all", "", exitOK},
		{"cluster staus --help", "did you mean status?", exitUsage},
	} {
		if r := execute(t, "", strings.Fields(c.line)...); r.code != c.code || !strings.Contains(r.err, c.want) {
			t.Errorf("%s: got %d and %q, want %d and %q", c.line, r.code, r.err, c.code, c.want)
		}
	}
}

func TestARefusedValueIsExplainedOnce(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	r := execute(t, "", "usage", "--by", "modle", "--address", s.api)
	if r.code != exitFailed || strings.Count(r.err, "modle") != 1 {
		t.Errorf("got %+v", r)
	}
}

func TestAnUnfilledPlaceholderWarns(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	create := func(args ...string) string {
		var made struct{ ID string }
		if err := json.Unmarshal([]byte(s.must(t, append(args, "-o", "json")...)), &made); err != nil {
			t.Fatal(err)
		}
		return made.ID
	}
	session := create("session", "create")
	for text, want := range map[string]string{
		`{{a}} {{"json": 1}}`: "",
		"{{ a }}":             "write {{a}} without spaces",
		"{{b}} {{b}}":         "--variable b",
		"{{c}}":               "--var c=VALUE",
	} {
		id := create("template", "create", "--name", "n", "--text", text, "--variable", "a")
		r := execute(t, "", "template", "instantiate", id, "--session", session, "--var", "a={{text}}", "--var", "b=2", "--address", s.api)
		if r.code != exitOK || !strings.Contains(r.err, want) || strings.Count(r.err, "warning:") != min(len(want), 1) {
			t.Errorf("%s: got %+v, want the warning %q", text, r, want)
		}
	}
}
