package cluster

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// BinaryVariable names the environment variable with the path of a server that is already built.
const BinaryVariable = "MEMORY_GRAPH_BINARY"

// coverVariable is where instrumented programs write their counters; the processes inherit it.
const coverVariable = "GOCOVERDIR"

const modulePath = "github.com/globalbusinessadvisors/llm-memory-graph"

// Binary returns the server to test: the one that BinaryVariable names, else one built into dir. With GOCOVERDIR set it is
// built with coverage counters, which a process writes when it stops gracefully.
func Binary(ctx context.Context, dir string) (string, error) {
	if path := os.Getenv(BinaryVariable); path != "" {
		if _, err := os.Stat(path); err != nil {
			return "", fmt.Errorf("server of %s: %w", BinaryVariable, err)
		}
		return filepath.Abs(path)
	}
	path := filepath.Join(dir, "memory-graph")
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	if os.Getenv(coverVariable) != "" {
		return buildServer(ctx, path, "-cover", "-coverpkg="+modulePath+"/...")
	}
	return buildServer(ctx, path)
}

// buildServer builds the program with additional flags for go build, and returns its path.
func buildServer(ctx context.Context, path string, flags ...string) (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	if err := touchSources(root); err != nil {
		return "", err
	}
	arguments := append([]string{"build", "-buildvcs=false", "-o", path}, flags...)
	build := exec.CommandContext(ctx, "go", append(arguments, "./cmd/memory-graph")...)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", path, err, out)
	}
	return path, nil
}

// moduleRoot walks up from the working directory to the go.mod of this module.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	for {
		text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.Contains(string(text), "module "+modulePath+"\n") {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", fmt.Errorf("find the module: no go.mod of %s above the working folder", modulePath)
		}
		dir = parent
	}
}

// touchSources accesses every source file of the server, so that a change to one invalidates cached test results. The
// go command tracks the files that a test accesses, but not those that a build in a child process reads.
func touchSources(root string) error {
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		isIgnored := strings.HasPrefix(name, ".") || name == "bin" || name == "data"
		if entry.IsDir() && path != root && isIgnored {
			return filepath.SkipDir
		}
		if strings.HasSuffix(name, ".go") || name == "go.mod" {
			_, err = os.Stat(path)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("look at the sources: %w", err)
	}
	return nil
}
