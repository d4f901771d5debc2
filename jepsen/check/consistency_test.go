package check

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestEveryPromiseIsWatched: DESIGN.md has a table for each section of docs/reference/consistency.md. Each row names rules and tests
// that exist, and every checker is named.
func TestEveryPromiseIsWatched(t *testing.T) {
	const root = "../.."
	manual, err := os.ReadFile(filepath.Join(root, "docs", "reference", "consistency.md"))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	headings := regexp.MustCompile(`(?m)^## .*`).FindAllString
	if got, want := append(headings(string(text), -1), "## Limits"), headings(string(manual), -1); !slices.Equal(got, want) {
		t.Errorf("DESIGN.md covers the sections %q, want %q", got, want)
	}
	rules := map[string]bool{}
	unnamed := map[string]bool{}
	for _, j := range judges(DefaultLimits()) {
		unnamed[j.title()] = true
		for _, rule := range j.names() {
			rules[j.title()+"/"+rule] = true
		}
	}
	named := regexp.MustCompile("`([^`]+)`")
	promises := 0
	for n, line := range strings.Split(string(text), "\n") {
		if !strings.HasPrefix(line, "|") || strings.HasPrefix(line, "|--") || strings.Contains(line, "| noticed by |") {
			continue
		}
		promises++
		cells := strings.Split(strings.Trim(line, "| "), "|")
		watchers := named.FindAllStringSubmatch(cells[len(cells)-1], -1)
		if len(watchers) == 0 {
			t.Errorf("line %d names nothing that would notice", n+1)
		}
		for _, w := range watchers {
			checker, _, _ := strings.Cut(w[1], "/")
			delete(unnamed, checker)
			if !rules[w[1]] && !testExists(t, root, w[1]) {
				t.Errorf("line %d: there is neither a rule nor a test %q", n+1, w[1])
			}
		}
	}
	if promises < 20 {
		t.Errorf("only %d promises were found", promises)
	}
	if len(unnamed) > 0 {
		t.Errorf("no promise names the checkers %v", sorted(unnamed))
	}
}

// testExists looks for a test that is written folder.TestName, with /case behind it for one of the conformance table.
func testExists(t *testing.T, root, name string) bool {
	t.Helper()
	dir, test, found := strings.Cut(name, ".")
	if !found {
		return false
	}
	test, claim, ofTable := strings.Cut(test, "/")
	if !sourceHas(t, path.Join(root, dir, "*_test.go"), "func "+test+"(") {
		return false
	}
	return !ofTable || sourceHas(t, path.Join(root, dir, "conformance", "*.go"), `Name: "`+claim+`"`)
}

func sourceHas(t *testing.T, pattern, text string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.FromSlash(pattern))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(source), text)
	})
}
