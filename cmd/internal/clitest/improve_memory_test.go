package clitest

import (
	"strings"
	"testing"
)

func TestMemoryCommands(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, c := range []struct{ input, args, want string }{
		{"Prefers green tea\x1b[2J", "memory put - -n users/a%2Fb --key drink --expires 30d --if-absent", `green tea\x1b[2J`},
		{"", "memory put x -n users/a%2Fb --key drink --if-absent", "the memory exists"},
		{"", `memory put {"n":12345678901234567890} --json -n users --key n`, `{"n":12345678901234567890}`},
		{"", "memory get drink -n users/a%2Fb -o json", `"a/b"`},
		{"", `memory list -n users --filter {"n":{"$gt":1}}`, "12345678901234567890"},
		{"", "memory put Ghent -n users --key n --said-at soon", "--said-at"},
		{"", "memory put Ghent -n users --key n --said-at 2021-04-17", "2021-04-17"},
		{"", "recall Ghent", "[memory 2021-04-17 n]"},
		{"", "memory search tea", "drink"},
		{"", "memory namespaces", "users\nusers/a%2Fb\n"},
		{"", "memory list -n 100%", "%25 for a percent sign"},
		{"", "recall which tea", `drink] Prefers green tea\x1b[2J` + "\n</recalled-context>\n"},
		{"", "memory pin drink -n users/a%2Fb -o json", `"pinned"`},
		{"", "memory list --pinned", "(pinned) Prefers"},
		{"", "recall weather --sources", "memory (pinned)"},
		{"", "memory unpin absent -n users", "no memory has"},
		{"", "memory unpin drink -n users/a%2Fb", "drink"},
		{"", "recall weather", ""},
		{"", "recall weather --fill", "Prefers green tea"},
		{"", "memory put 1 --json -n users --key n --pinned", "pinned"},
		{"", "memory put 2 --json -n users --key n", "pinned"},
		{"", "memory put 3 --json -n users --key n --pinned=false", "3"},
		{"", "search tea", "memory (users/a%2Fb)"},
		{"", "memory delete drink -n users/a%2Fb --if-version 1", "not 1"},
		{"", "memory delete drink -n users/a%2Fb", "deleted memory"},
		{"", "recall which tea", ""},
	} {
		r := execute(t, c.input, append(strings.Fields(c.args), "--address", s.api)...)
		if got := r.out + r.err; !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s prints\n%s\nwant %s", c.args, got, c.want)
		}
	}
	export := execute(t, "", "export", "--address", s.api).out
	if r := execute(t, export, "import", "-", "--address", s.api); r.code != exitOK || !strings.Contains(r.out, "1 already existed") {
		t.Errorf("import of an export that has only a memory: %+v", r)
	}
}
