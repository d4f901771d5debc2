package clitest

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHelpSections(t *testing.T) {
	const tls = "--tls --tls-ca --tls-cert --tls-key --tls-server-name"
	const more = `More commands, which "memory-graph help all" describes`
	entry := regexp.MustCompile(`(?m)^ +(?:-\w, )?([^\s[]+)`)
	for _, c := range []struct{ command, section, want string }{
		{"--help", "Start", "dev record import mcp"},
		{"--help", "Investigate", "session calls tool-calls traces trace context files why replay search usage cache changes alerts senders"},
		{"--help", "Improve", "memory recall quarantine score dataset prompt"},
		{"help all", "Graph", "node edge template query events"},
		{"help all", "Administer", "export erase archive audit key tenant price alias plugin"},
		{"--help", "Cluster", "server cluster"},
		{"help all", "Operate", "backup health stats doctor check tls secrets encryption"},
		{"help all", "Other", "bench completion help npm-repair registry registry-server vault-server version"},
		{"help all", "Start", "dev record import mcp"},
		{"help all", more, ""},
		{"--help", "Graph", ""},
		{"--help", more, "Graph Administer Operate Other"},
		{"help", more, "Graph Administer Operate Other"},
		{"edge --help", "Available Commands", "create delete list"},
		{"context --help", "Flags", "--diff --help --output"},
		{"context --help", "Connection Flags", "--address --api-key-file --consistency --min-revision --tenant --timeout " + tls + " --verbose"},
		{"node delete --help", "Flags", "--cascade --help --output"},
		{"bench --help", "Connection Flags", "--address --api-key-file " + tls},
		{"server --help", "Connection Flags", ""},
		{"tls client --help", "Connection Flags", ""},
	} {
		help := execute(t, "", strings.Fields(c.command)...)
		if help.code != exitOK || help.err != "" {
			t.Errorf("%s: exit code %d, %s", c.command, help.code, help.err)
		}
		_, section, _ := strings.Cut(help.out, "\n"+c.section+":\n")
		section, _, _ = strings.Cut(section, "\n\n")
		var names []string
		for _, m := range entry.FindAllStringSubmatch(section, -1) {
			names = append(names, m[1])
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s, %s: got %q, want %q", c.command, c.section, got, c.want)
		}
	}
	wantAll(t, execute(t, "", "--help").out, "\n  Graph           node, edge, template, query, events\n")
}

func TestHelpShowsABooleanFlagWithoutAValue(t *testing.T) {
	help := execute(t, "", "import", "--help").out
	if !strings.Contains(help, "--dry-run  ") || strings.Contains(help, "[=true|false]") || strings.Contains(help, "(default false)") {
		t.Errorf("got %s, want --dry-run without a value or a default", help)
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
