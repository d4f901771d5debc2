package clitest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHelpSections(t *testing.T) {
	const tls = "--tls --tls-ca --tls-cert --tls-key --tls-server-name"
	entry := regexp.MustCompile(`(?m)^ +(?:-\w, )?(\S+)`)
	for _, c := range []struct{ command, section, want string }{
		{"", "Start", "dev record import mcp"},
		{"", "Investigate", "session calls tool-calls traces trace context why replay search usage cache changes alerts senders"},
		{"", "Improve", "memory recall quarantine score dataset prompt"},
		{"", "Graph", "node edge template query events"},
		{"", "Administer", "export erase archive audit key tenant price alias plugin"},
		{"", "Cluster", "server cluster"},
		{"", "Operate", "backup health stats doctor check tls secrets encryption"},
		{"", "Other", "bench completion help npm-repair registry registry-server vault-server version"},
		{"edge", "Available Commands", "create delete list"},
		{"context", "Flags", "--diff --help --output"},
		{"context", "Connection Flags", "--address --api-key-file --consistency --min-revision --tenant --timeout " + tls + " --verbose"},
		{"node delete", "Flags", "--cascade --help --output"},
		{"bench", "Connection Flags", "--address --api-key-file " + tls},
		{"server", "Connection Flags", ""},
		{"tls client", "Connection Flags", ""},
	} {
		help := execute(t, "", strings.Fields(c.command+" --help")...).out
		_, section, _ := strings.Cut(help, "\n"+c.section+":\n")
		section, _, _ = strings.Cut(section, "\n\n")
		var names []string
		for _, m := range entry.FindAllStringSubmatch(section, -1) {
			names = append(names, m[1])
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s --help, %s: got %q, want %q", c.command, c.section, got, c.want)
		}
	}
}

func TestServerHelpIsGroupedAndFits(t *testing.T) {
	t.Setenv("COLUMNS", "1000")
	unwrapped := execute(t, "", "server", "--help").out
	wantAll(t, unwrapped, "\nCluster Flags:\n      --node-id ", "\nTLS Flags:\n      --tls-cert ")
	for columns, width := range map[string]int{"": 100, "80": 80, "132": 132} {
		t.Setenv("COLUMNS", columns)
		help := execute(t, "", "server", "--help").out
		for line := range strings.SplitSeq(help, "\n") {
			if len(line) > width {
				t.Errorf("wider than %d columns: %s", width, line)
			}
		}
		if !slices.Equal(strings.Fields(help), strings.Fields(unwrapped)) {
			t.Errorf("wrapping to %d columns changed the words:\n%s", width, help)
		}
	}
}
