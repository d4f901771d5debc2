// Package plugintest tests plugins against their authors' cases and against built-in edge cases.
//
// It runs a plugin as the server does, either compiled in or as a module, with the same results for both. It needs no
// server.
package plugintest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

// Build compiles the program in a directory with the local go tool, and combines it with the directory's plugin.json
// into a module. It takes seconds, so tests that share a module should cache it with [sync.OnceValues].
func Build(folder string) (*module.Module, error) {
	out, err := os.MkdirTemp("", "plugin")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(out)
	file := filepath.Join(out, "plugin.wasm")
	// #nosec G204 -- no shell; the output path is a temporary file
	build := exec.Command("go", "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", file, ".")
	build.Dir = folder
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if output, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("plugin %s: %w\n%s", folder, err, output)
	}
	code, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	manifest, err := os.ReadFile(filepath.Join(folder, "plugin.json"))
	if err != nil {
		return nil, err
	}
	return module.New(manifest, code)
}
