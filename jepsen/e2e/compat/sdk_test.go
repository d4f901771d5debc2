package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSDKNames is TestSurface for the public names of the Python and TypeScript packages.
func TestSDKNames(t *testing.T) {
	if *sdkCheckout == "" {
		t.Skip("needs the SDKs' tools: run make check-sdk-names")
	}
	tools := filepath.Join(*sdkCheckout, "bin", "sdk")
	for name, command := range map[string][]string{
		"python":     {tools + "/lint/bin/python", "testdata/sdk/names.py"},
		"typescript": {"node", "testdata/sdk/names.mjs", tools + "/typescript"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			guard(t, name, strings.Split(strings.TrimSpace(runScript(t, *sdkCheckout, command...)), "\n"))
		})
	}
}

// runScript runs a command that can import the Python package of a checkout, and returns its standard output.
// It sets no deadline: CI runs the linters at the lowest priority, where a script can wait minutes for a processor.
func runScript(t *testing.T, checkout string, command ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "PYTHONPATH=" + filepath.Join(checkout, "rpc/client/python/src"),
		"LANGSMITH_TRACING=false", "LANGCHAIN_TRACING_V2=false",
	}
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, &stderr)
	}
	return string(out)
}
