//go:build unix

package clitest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// pluginInTenMinutes runs the commands of docs/operate/plugins.md in an empty folder, as they stand there.
func pluginInTenMinutes(t *testing.T, binary string) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip(err)
	}
	page, err := os.ReadFile("../../../docs/operate/plugins.md")
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1) {
		script.Write(block[1])
	}
	programs := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(programs, "memory-graph")); err != nil {
		t.Fatal(err)
	}
	n := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir()})
	cmd := exec.CommandContext(t.Context(), bash, "-euo", "pipefail", "-c", script.String())
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "PATH="+programs+":"+os.Getenv("PATH"), cli.AddressVariable+"="+n.Address())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"3, plus unusual input", `"polite": "yes"`, "no need to shout", "as it should be", `{"marks": 9}`, "disabled"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the commands do not print %q but\n%s", want, out)
		}
	}
}
