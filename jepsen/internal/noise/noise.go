// Package noise builds servers with injected scheduling delays, to expose rare races.
//
// A real scheduler may preempt a goroutine between any two statements, but rarely where it matters: a leader stalling
// between two reads, which can make Raft commit the wrong entries, occurs about once in thousands of faults. The build
// therefore inserts a possible pause before each statement in Raft and in package cluster. Nothing else changes, so any
// failure of such a server is also possible in a release.
package noise

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	module = "github.com/globalbusinessadvisors/llm-memory-graph"
	raft   = "github.com/hashicorp/raft"
)

// noisyPackages are our packages that order writes and keep reads current. Adding more slows the server down, so that
// fewer bugs are found.
var noisyPackages = []string{"cluster", "cluster/internal/transport"}

// pauseSource is the file that each noisy package gets.
//
//go:embed pause.go.txt
var pauseSource string

// Build builds a noisy server at a path, from the module that contains the working directory.
func Build(ctx context.Context, binary string) error {
	binary, err := filepath.Abs(binary) // go.mod and the overlay need absolute paths
	if err != nil {
		return fmt.Errorf("build a server with noise: %w", err)
	}
	work, err := os.MkdirTemp(filepath.Dir(binary), "sources-")
	if err != nil {
		return fmt.Errorf("build a server with noise: %w", err)
	}
	b := builder{ctx: ctx, work: work, overlay: map[string]string{}}
	for _, step := range []func() error{b.raft, b.overlayOwnPackages, func() error { return b.build(binary) }} {
		if err == nil {
			err = step()
		}
	}
	if err = errors.Join(err, os.RemoveAll(work)); err != nil {
		return fmt.Errorf("build a server with noise: %w", err)
	}
	return nil
}

type builder struct {
	ctx  context.Context
	work string
	// overlay maps our source files to their replacements.
	overlay map[string]string
	// sites is how many pauses there are.
	sites int
}

// raft makes a noisy copy of Raft, and a go.mod that selects it: an overlay cannot change the module cache.
func (b *builder) raft() error {
	from, err := b.list("-m", "-f", "{{.Dir}}", raft)
	if err != nil {
		return err
	}
	copied := filepath.Join(b.work, "raft")
	if err := os.CopyFS(copied, os.DirFS(from)); err != nil {
		return err
	}
	noisy, err := b.folder(copied, "raft")
	if err != nil {
		return err
	}
	for name, source := range noisy {
		if err := replace(name, source); err != nil {
			return err
		}
	}
	return b.writeGoMod(copied)
}

// replace recreates a file, because copies from the module cache are read-only.
func replace(name string, text []byte) error {
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(name, text, 0o600)
}

// writeGoMod writes a go.mod that replaces Raft with a directory.
func (b *builder) writeGoMod(folder string) error {
	root, err := b.list("-m", "-f", "{{.Dir}}")
	if err != nil {
		return err
	}
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		return err
	}
	sum, err := os.ReadFile(filepath.Join(root, "go.sum"))
	if err != nil {
		return err
	}
	mod = fmt.Appendf(mod, "\nreplace %s => %s\n", raft, folder)
	return errors.Join(os.WriteFile(filepath.Join(b.work, "go.mod"), mod, 0o600), os.WriteFile(filepath.Join(b.work, "go.sum"), sum, 0o600))
}

// overlayOwnPackages adds noisy versions of our packages' files to the overlay.
func (b *builder) overlayOwnPackages() error {
	for _, name := range noisyPackages {
		folder, err := b.list("-f", "{{.Dir}}", module+"/"+name)
		if err != nil {
			return err
		}
		noisy, err := b.folder(folder, path.Base(name))
		if err != nil {
			return err
		}
		for file, source := range noisy {
			instead := filepath.Join(b.work, strconv.Itoa(len(b.overlay))+".go")
			if err := os.WriteFile(instead, source, 0o600); err != nil {
				return err
			}
			b.overlay[file] = instead
		}
	}
	return nil
}

func (b *builder) build(binary string) error {
	overlay, err := json.Marshal(map[string]any{"Replace": b.overlay})
	if err != nil {
		return err
	}
	file := filepath.Join(b.work, "overlay.json")
	if err := os.WriteFile(file, overlay, 0o600); err != nil {
		return err
	}
	build := exec.CommandContext(b.ctx, "go", "build", "-buildvcs=false", "-mod=mod", "-modfile="+filepath.Join(b.work, "go.mod"), "-overlay="+file,
		"-ldflags=-s -w", "-o", binary, module+"/cmd/memory-graph")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

func (b *builder) list(arguments ...string) (string, error) {
	out, err := exec.CommandContext(b.ctx, "go", append([]string{"list"}, arguments...)...).Output()
	return strings.TrimSpace(string(out)), err
}

// folder returns a package's sources with pauses, and the file that implements them. It writes nothing to disk.
func (b *builder) folder(folder, name string) (map[string][]byte, error) {
	files, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil {
		return nil, err
	}
	noisy := map[string][]byte{filepath.Join(folder, "noise_pause.go"): []byte("package " + name + "\n" + pauseSource)}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if noisy[file], err = b.pauses(source); err != nil {
			return nil, err
		}
	}
	return noisy, nil
}

// pauses inserts a pause before each statement, without changing line numbers.
func (b *builder) pauses(source []byte) ([]byte, error) {
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "", source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	from := 0
	for _, s := range statements(file) {
		at := set.PositionFor(s.Pos(), false).Offset
		b.sites++
		out.Write(source[from:at])
		fmt.Fprintf(&out, "noisePause(%d);", b.sites)
		from = at
	}
	out.Write(source[from:])
	return out.Bytes(), nil
}

// statements returns the statements before which another can be inserted, in source order.
func statements(file *ast.File) []ast.Stmt {
	var all []ast.Stmt
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			all = append(all, n.List...)
		case *ast.CaseClause:
			all = append(all, n.Body...)
		case *ast.CommClause:
			all = append(all, n.Body...)
		}
		return true
	})
	all = slices.DeleteFunc(all, func(s ast.Stmt) bool {
		switch s.(type) {
		case *ast.CaseClause, *ast.CommClause:
			return true
		}
		return false
	})
	slices.SortFunc(all, func(a, b ast.Stmt) int { return cmp.Compare(a.Pos(), b.Pos()) })
	return all
}
