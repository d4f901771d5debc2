package memorygraph_test

import (
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// CI skips the SEQUENTIAL tests in every package under the race detector, and runs them in SEQUENTIAL_PACKAGES without
// it. One that moved to another package would run nowhere.
func TestCIRunsTheTestsThatTheRacePassSkips(t *testing.T) {
	text, err := os.ReadFile(".ci/race.mk")
	if err != nil {
		t.Fatal(err)
	}
	joined := strings.ReplaceAll(string(text), "\\\n", " ")
	variable := func(name string) []string {
		m := regexp.MustCompile(`(?m)^` + name + ` := (.+)`).FindStringSubmatch(joined)
		if m == nil {
			t.Fatalf(".ci/race.mk does not set %s", name)
		}
		return strings.Fields(m[1])
	}
	dirs := map[string][]string{}
	for _, f := range goFiles(t) {
		for _, decl := range f.syntax.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && f.test {
				dirs[fn.Name.Name] = append(dirs[fn.Name.Name], "./"+f.dir)
			}
		}
	}
	packages := variable("SEQUENTIAL_PACKAGES")
	for _, name := range variable("SEQUENTIAL") {
		if got := dirs[name]; len(got) != 1 || !slices.Contains(packages, got[0]) {
			t.Errorf(".ci/race.mk: %s is in %v, want one of %v", name, got, packages)
		}
	}
}

// `make test` skips the stories, so CI and `make check` must each run them, once.
func TestCIRunsTheStoriesOnce(t *testing.T) {
	for name, command := range map[string]string{".ci/run": "\nstep story ", "Makefile": "\t$(MAKE) story\n"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(text), command); n != 1 {
			t.Errorf("%s has %q %d times, want once", name, command, n)
		}
	}
}
