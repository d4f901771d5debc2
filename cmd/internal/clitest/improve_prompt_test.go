package clitest

import (
	"strings"
	"testing"
)

func TestPromptCommands(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, step := range []struct{ args, input, want string }{
		{"create p --text one --label production", "", "production, latest"},
		{"create p --file - -m why", "two", "version  2"},
		{"create c --type chat --text -", `[{"role":"user","content":"Hi"}]`, `"role": "user"`},
		{"diff p production 2", "", "-one\n+two"},
		{"label p 2 production --from 2", "", "is on version 1, not 2"},
		{"label p 2 production --from 1", "", "production, latest"},
		{"list", "", "latest=2 production=2"},
		{"versions p", "", "production  1     2"},
		{"delete p", "", "either a version or --all"},
		{"delete p 2", "", "deleted prompt p 2"},
		{"get p", "", `no version with the label "production"`},
	} {
		r := execute(t, step.input, strings.Fields("prompt "+step.args+" --address "+s.api)...)
		if !strings.Contains(r.out+r.err, step.want) {
			t.Errorf("prompt %s: got\n%s%s\nwant %q", step.args, r.out, r.err, step.want)
		}
	}
}
