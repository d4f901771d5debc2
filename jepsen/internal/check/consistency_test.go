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

// DESIGN.md has a table for each section of docs/reference/consistency.md. Each row names rules and tests that exist, and
// every checker is named.
func TestEveryGuaranteeHasACheck(t *testing.T) {
	const root = "../../.."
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
	for _, c := range allCheckers(DefaultLimits()) {
		unnamed[c.title()] = true
		for _, rule := range c.names() {
			rules[c.title()+"/"+rule] = true
		}
	}
	named := regexp.MustCompile("`([^`]+)`")
	guarantees := 0
	for n, line := range strings.Split(string(text), "\n") {
		if !strings.HasPrefix(line, "|") || strings.HasPrefix(line, "|--") || strings.Contains(line, "| checked by |") {
			continue
		}
		guarantees++
		cells := strings.Split(strings.Trim(line, "| "), "|")
		checks := named.FindAllStringSubmatch(cells[len(cells)-1], -1)
		if len(checks) == 0 {
			t.Errorf("line %d names no rule or test", n+1)
		}
		for _, w := range checks {
			checker, _, _ := strings.Cut(w[1], "/")
			delete(unnamed, checker)
			if !rules[w[1]] && !testExists(t, root, w[1]) {
				t.Errorf("line %d: there is neither a rule nor a test %q", n+1, w[1])
			}
		}
	}
	if guarantees < 20 {
		t.Errorf("only %d guarantees were found", guarantees)
	}
	if len(unnamed) > 0 {
		t.Errorf("no guarantee names the checkers %v", sorted(unnamed))
	}
}

// testExists looks for a test named as directory.TestName, followed by /case for a case of the conformance table.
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
	return !ofTable || sourceHas(t, path.Join(root, dir, "internal", "conformance", "*.go"), `Name: "`+claim+`"`)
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
