package jepsen_test

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// TestTheReadmeRuns runs the client commands of the README, as they stand there, against what `make run` starts.
func TestTheReadmeRuns(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("no bash on this machine")
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the README's first call needs curl, which is not installed")
	}
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	node := cluster.New(cluster.Options{Binary: binary, DataDir: t.TempDir(), Args: []string{"--sample"}})
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, bash, "-euo", "pipefail", "-c", script(t, binary, node.Address()))
	cmd.Dir = ".." // the README speaks of paths in the repository
	cmd.Env = append(os.Environ(), "MEMORY_GRAPH_ADDRESS="+node.Address(), "no_proxy=*")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{
		`"Be brief."`, "session_key=first-call", "3 prompts, 6 responses, 4 tool calls (1 failed)", "Is it raining?", "atlas-mini",
		"start_generator", "NODE_CREATED", "source help/shipping-2019.md",
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the commands of the README do not print %q but\n%s", want, out)
		}
	}
	if strings.Contains(string(out), "skipped: ") {
		t.Errorf("the first import that people see has problems:\n%s", out)
	}
}

// script returns the shell blocks of the README that call the server, directed at address.
func script(t *testing.T, binary, address string) string {
	t.Helper()
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	var commands string
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(readme), -1) {
		if strings.Contains(block[1], "bin/cluster") {
			continue // needs three nodes; cmd/internal/clitest runs it
		}
		if strings.Contains(block[1], "bin/memory-graph") || strings.HasPrefix(block[1], "curl ") {
			commands += block[1]
		}
	}
	return strings.NewReplacer("bin/memory-graph", "'"+binary+"'", "localhost:50051", address).Replace(commands)
}
