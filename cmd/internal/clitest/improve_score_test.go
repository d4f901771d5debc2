package clitest

import (
	"strings"
	"testing"
)

func TestScoreAndQuarantineCommands(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, c := range []struct{ input, args, want string }{
		{"", "score put helpful true --call-id c --id vote", "not recorded yet"},
		{`{"call_id": "c", "input": "q", "output": "zebra", "documents": [{"source": "bad.md"}]}`, "record -", "response"},
		{"", "score put helpful false --call-id c --id vote --comment =1+1", "false"},
		{"", "score list --name helpful -o csv", ",'=1+1\n"},
		{"", "score put grade 1 --type categorical --call-id c -o json", `"1"`},
		{"", "score put --call-id c --comment=-1+2 -- tone -0.5", "-0.5"},
		{"", "score list --name tone -o csv", ",-0.5,"},
		{"", "score list --name tone -o csv", ",'-1+2\n"},
		{"", "score sources helpful", "bad.md"},
		{"", "score sources grade --label 1", "1 of 1"},
		{"", "score define tone --direction lower --threshold 0.5 --label rude --good-label polite", "0.5"},
		{"", "score definitions", "rude, polite (good)"},
		{"", "score define tone --description kind", "rude, polite (good)"},
		{"", "score define tone --label curt", "curt, polite (good)"},
		{"", "score define tone --good-label curt", "curt (good), polite"},
		{"", "score define tone --max 2 -o json", "0.5"},
		{"", "score definitions -o json", `"kind"`},
		{"", "score undefine tone", "deleted the definition"},
		{"", "score fold tone rude", "no daily total"},
		{"", "score delete vote", "deleted score vote"},
		{"", "score get vote", "not found"},
		{"", "score list --after 1h", "call c"},
		{"", "quarantine add --source bad.md --dry-run", "responses 1, memories 0, sessions 1"},
		{"", "quarantine list", "no source"},
		{"", "quarantine add --reason wrong", "either NODE or --source"},
		{"", "quarantine add c --reason wrong --limit 10", "zebra"},
		{"", "quarantine list", "wrong"},
		{"", "quarantine add c --reason again", "wrong"},
		{"", "quarantine add --source bad.md --reason stale", "stale"},
		{"", "quarantine add --source bad.md --reason again", "stale"},
		{"", "quarantine lift unknown", "not found"},
		{"", "audit list", "Quarantine"},
	} {
		r := execute(t, c.input, strings.Fields("--address "+s.api+" "+c.args)...)
		if got := r.out + r.err; !strings.Contains(got, c.want) {
			t.Errorf("%s prints\n%s\nwant %s", c.args, got, c.want)
		}
	}
}
