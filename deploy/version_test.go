package deploy_test

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "copy the version into the manifests")

// pip, npm and Helm install from a package's own directory, so each manifest needs a copy of the number.
func TestManifestsHaveTheVersion(t *testing.T) {
	version := strings.TrimSpace(readText(t, "../cmd/memory-graph/VERSION"))
	const npm = `"name": "llm-memory-graph",\s+"version": "`
	for path, prefix := range map[string]string{
		"helm/memory-graph/Chart.yaml":                      `^version: |^appVersion: `,
		"../rpc/client/python/pyproject.toml":               `^version = "`,
		"../rpc/client/python/src/memory_graph/__init__.py": `^__version__ = "`,
		"../rpc/client/typescript/package.json":             npm,
		"../rpc/client/typescript/package-lock.json":        npm,
	} {
		field := regexp.MustCompile(`(?m)(` + prefix + `)[^"\s]+`)
		got := readText(t, path)
		want := field.ReplaceAllString(got, "${1}"+version)
		switch {
		case !field.MatchString(got):
			t.Errorf("%s has no version", path)
		case got == want:
		case !*update:
			t.Errorf("%s does not have version %s: run make version", path, version)
		default:
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestOnlyTheGuardsNameAReleaseByItsCommit(t *testing.T) {
	if _, err := os.Stat("../.git"); err != nil {
		t.Skip("needs a git checkout")
	}
	row := regexp.MustCompile(`(?m)^\| commit \|.*`).FindString(readText(t, "../docs/reference/compatibility.md"))
	commits := regexp.MustCompile(`\b[0-9a-f]{7}`).FindAllString(row, -1)
	if len(commits) == 0 {
		t.Fatal("the table of docs/reference/compatibility.md has no commits")
	}
	found, err := exec.CommandContext(t.Context(), "git", "-C", "..", "grep", "-nIE", strings.Join(commits, "|"), "--",
		":!.ci", ":!.golangci.yml", ":!jepsen/e2e/compat", ":!rpc/client/python/tests/test_released.py").CombinedOutput()
	if err != nil {
		t.Fatalf("git grep: %v: %s", err, found)
	}
	for line := range strings.Lines(string(found)) {
		if !strings.Contains(line, row) {
			t.Errorf("use the number of the release: %.160s", line)
		}
	}
}
