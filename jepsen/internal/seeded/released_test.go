package seeded_test

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/seeded"
)

const modulePath = "github.com/globalbusinessadvisors/llm-memory-graph"

// TestAServerHasNoBugUnlessOneIsAskedFor builds the server without the tag. The binary must contain neither the name of
// package graph/seeded nor code for any line that only a bug would run.
func TestAServerHasNoBugUnlessOneIsAskedFor(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the program is read as Linux has it")
	}
	branches := branches(t)
	if len(branches) < len(seeded.All())/2 {
		t.Fatalf("only %d branches were found: this test no longer looks at the bugs", len(branches))
	}
	path := filepath.Join(t.TempDir(), "memory-graph")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-w", "-o", path, modulePath+"/cmd/memory-graph")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(program, []byte(modulePath+"/graph/seeded")) {
		t.Error("the program names package graph/seeded")
	}
	code := lineTable(t, program)
	for _, b := range branches {
		if hasCode(code, b.file, b.bodyLine) {
			t.Errorf("%s:%d: a bug is in the program", b.file, b.bodyLine)
		}
		seen := false
		for line := b.funcStart; line <= b.funcEnd && !seen; line++ {
			seen = hasCode(code, b.file, line)
		}
		if !seen {
			t.Errorf("%s:%d: no code was found for the function either: this test sees nothing", b.file, b.funcStart)
		}
	}
}

// hasCode reports whether the binary contains instructions for a source line.
func hasCode(code *gosym.Table, file string, line int) bool {
	_, _, err := code.LineToPC(file, line)
	return err == nil
}

// lineTable returns a binary's mapping between instructions and source lines.
func lineTable(t *testing.T, program []byte) *gosym.Table {
	t.Helper()
	file, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		t.Fatal(err)
	}
	table, err := file.Section(".gopclntab").Data()
	if err != nil {
		t.Fatal(err)
	}
	code, err := gosym.NewTable(nil, gosym.NewLineTable(table, file.Section(".text").Addr))
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// A branch runs only with a seeded bug. bodyLine is its first line; funcStart and funcEnd bound the enclosing function.
type branch struct {
	file                         string
	bodyLine, funcStart, funcEnd int
}

// branches finds the seeded branches in the server's source files.
func branches(t *testing.T) (all []branch) {
	t.Helper()
	for _, layer := range []string{"graph", "fsm", "cluster", "rpc"} {
		err := filepath.WalkDir(filepath.Join("..", "..", "..", layer), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			all = append(all, branchesOf(t, path)...)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func branchesOf(t *testing.T, path string) (all []branch) {
	t.Helper()
	positions := token.NewFileSet()
	syntax, err := parser.ParseFile(positions, path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	line := func(p token.Pos) int { return positions.Position(p).Line }
	name := modulePath + strings.TrimPrefix(path, "../../..") // as -trimpath records it
	for _, declared := range syntax.Decls {
		ast.Inspect(declared, func(n ast.Node) bool {
			ifStmt, ok := n.(*ast.IfStmt)
			if !ok {
				return true
			}
			if s, ok := ifStmt.Cond.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "seeded" {
					all = append(all, branch{name, line(ifStmt.Body.List[0].Pos()), line(declared.Pos()), line(declared.End())})
				}
			}
			return true
		})
	}
	return all
}
