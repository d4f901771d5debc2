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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/seeded"
)

const modulePath = "github.com/globalbusinessadvisors/llm-memory-graph"

// TestAServerHasNoBugUnlessOneIsAskedFor builds the server without the tag, and looks for what is left of the bugs in it: the name of the package
// that has the switches, and code for any line that only a bug would run.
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
	code := lines(t, program)
	for _, b := range branches {
		if has(code, b.file, b.inside) {
			t.Errorf("%s:%d: a bug is in the program", b.file, b.inside)
		}
		seen := false
		for line := b.from; line <= b.to && !seen; line++ {
			seen = has(code, b.file, line)
		}
		if !seen {
			t.Errorf("%s:%d: no code was found for the function either: this test sees nothing", b.file, b.from)
		}
	}
}

// has reports code for a line.
func has(code *gosym.Table, file string, line int) bool {
	_, _, err := code.LineToPC(file, line)
	return err == nil
}

// lines is the table of a program that tells which line an instruction is of.
func lines(t *testing.T, program []byte) *gosym.Table {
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

// A branch is one that is taken only with a bug: its first line, and the lines from and to which the function goes that it is in.
type branch struct {
	file             string
	inside, from, to int
}

// branches finds them in the sources.
func branches(t *testing.T) (all []branch) {
	t.Helper()
	for _, room := range []string{"graph", "fsm", "cluster", "rpc"} {
		err := filepath.WalkDir(filepath.Join("..", "..", room), func(path string, entry fs.DirEntry, err error) error {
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
	name := modulePath + strings.TrimPrefix(path, "../..") // as -trimpath records it
	for _, declared := range syntax.Decls {
		ast.Inspect(declared, func(n ast.Node) bool {
			choice, ok := n.(*ast.IfStmt)
			if !ok {
				return true
			}
			if s, ok := choice.Cond.(*ast.SelectorExpr); ok {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "seeded" {
					all = append(all, branch{name, line(choice.Body.List[0].Pos()), line(declared.Pos()), line(declared.End())})
				}
			}
			return true
		})
	}
	return all
}
