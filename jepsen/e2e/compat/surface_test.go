package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSurface checks that everything that was observed of the released binary can still be observed of the current one.
// An observation is one line of text, so additions pass, and a removal or a change leaves a released line unmatched.
func TestSurface(t *testing.T) {
	for name, observe := range map[string]func(*testing.T, program) []string{
		"commands": func(t *testing.T, p program) []string { return observeCommand(t, p) },
		"settings": observeSettings,
		"routes":   observeRoutes,
		"openapi":  observeOpenAPI,
		"mcp":      observeMCP,
		"metrics":  observeMetrics,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := current
			if *writeBaselines {
				p = program{path: *released}
			}
			guard(t, name, observe(t, p))
		})
	}
}

// guard compares observations with their baseline. With -write-baselines they first replace it.
func guard(t *testing.T, name string, observed []string) {
	t.Helper()
	if *writeBaselines {
		lines := slices.Sorted(slices.Values(observed))
		writeFile(t, baselinePath(name), strings.Join(slices.Compact(lines), "\n")+"\n")
	}
	for _, line := range missing(baseline(t, name), observed) {
		t.Errorf("released, but now removed or changed: %s", line)
	}
	for _, line := range newlyRequired(baseline(t, name), observed) {
		t.Errorf("released callers do not pass this: %s", line)
	}
}

func baselinePath(name string) string { return filepath.Join("testdata", "surface", name+".txt") }

func baseline(t *testing.T, name string) []string {
	return strings.Split(strings.TrimSpace(readFile(t, baselinePath(name))), "\n")
}

// requires marks an observation "OWNER requires ARGUMENT". Such a line may go, but a released owner may not gain one.
const requires = " requires "

// missing returns the released lines that are not among the observed ones.
func missing(released, observed []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		return strings.Contains(line, requires) || slices.Contains(observed, line)
	})
}

// newlyRequired returns the observed requirements that a released owner did not have.
func newlyRequired(released, observed []string) []string {
	return slices.DeleteFunc(slices.Clone(observed), func(line string) bool {
		owner, _, found := strings.Cut(line, requires)
		return !found || !slices.Contains(released, owner) || slices.Contains(released, line)
	})
}

// These match the parts of a help text that cobra and pflag generate. None depends on the wording of descriptions.
var (
	flagLine    = regexp.MustCompile(`^  (?:(-\w), |    )(--[\w-]+)(?:\[=true\|false\])?( \S+)?  `)
	flagDefault = regexp.MustCompile(`\(default +("(?:[^"\\]|\\.)*"|\S+)\)$`)
	commandLine = regexp.MustCompile(`^  ([a-z][\w-]*) `)
	// A wrapped description continues on a line that is indented further than any flag.
	continuation = regexp.MustCompile(`\n {10,}`)
)

// observeCommand lists a command, its aliases, its flags with shorthand, type and default, and all its subcommands.
func observeCommand(t *testing.T, p program, path ...string) []string {
	name := strings.Join(append([]string{"memory-graph"}, path...), " ")
	args := slices.Concat(path, []string{"--help"})
	if len(path) == 0 {
		args = []string{"help", "all"}
	}
	_, help, _ := strings.Cut(p.run(t, args...), "\nUsage:\n")
	if !strings.HasPrefix(help, "  "+name) {
		t.Fatalf("the help of %q has no usage line for it:\n%s", name, help)
	}
	help = continuation.ReplaceAllString(help, "  ")
	observed, section := []string{name}, "Usage:"
	for _, line := range strings.Split(help, "\n") {
		switch {
		case line == "":
		case line[0] != ' ':
			section = line
		case section == "Usage:" || section == "Examples:":
		case section == "Aliases:":
			for _, alias := range strings.Split(strings.TrimSpace(line), ", ")[1:] {
				observed = append(observed, name+" alias "+alias)
			}
		case strings.HasSuffix(section, "Flags:"):
			observed = append(observed, observeFlag(name, line)...)
		case commandLine.MatchString(line):
			subcommand := commandLine.FindStringSubmatch(line)[1]
			observed = append(observed, observeCommand(t, p, slices.Concat(path, []string{subcommand})...)...)
		}
	}
	return observed
}

// observeFlag lists the shorthand on a line of its own, so that a flag may gain one.
func observeFlag(command, line string) []string {
	m := flagLine.FindStringSubmatch(line)
	if m == nil || m[2] == "--help" {
		return nil
	}
	shorthand, name, valueType := m[1], m[2], m[3]
	observed := []string{command + " " + name + valueType}
	// pflag quotes the default of a string, so an unquoted one is part of the description.
	if d := flagDefault.FindStringSubmatch(line); d != nil && (valueType != " string" || d[1][0] == '"') {
		observed[0] += " = " + d[1]
	}
	if shorthand != "" {
		observed = append(observed, fmt.Sprintf("%s %s is %s", command, name, shorthand))
	}
	return observed
}

// altered wraps the current binary in a shell script, in which "$real" is its path.
func altered(t *testing.T, script string) program {
	path := writeFile(t, filepath.Join(t.TempDir(), "memory-graph"), "#!/bin/sh\nreal='"+current.path+"'\n"+script+"\n")
	must(t, os.Chmod(path, 0o700))
	return program{path: path}.with("PATH=" + os.Getenv("PATH"))
}

func TestCommandGuardReportsChanges(t *testing.T) {
	const aliases = "s/^Flags:/Aliases:\\\n  list, ls\\\n&/\n" // no command has an alias yet
	observe := func(edit string) []string {
		return observeCommand(t, altered(t, `"$real" "$@" | sed '`+edit+`'`), "session")
	}
	before := observe(aliases)
	for edit, want := range map[string]string{
		``:                                     "memory-graph session list alias ls",
		aliases + `/^  close /d`:               "memory-graph session close",
		aliases + `/ --limit int32/d`:          "memory-graph session list --limit int32",
		aliases + `s/limit int32/limit uint /`: "memory-graph session list --limit int32",
		aliases + `s/-o, --out/    --out/`:     "memory-graph session list --output is -o",
		aliases + `s/default 30s/default 1s/`:  "memory-graph session list --timeout duration = 30s",
	} {
		if got := missing(before, observe(edit)); !slices.Contains(got, want) {
			t.Errorf("sed %q: got %q, want %q among them", edit, got, want)
		}
	}
}
