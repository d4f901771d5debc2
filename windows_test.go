package memorygraph_test

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// TestTheClientBuildsForWindows: what the files of the program use of package syscall is there, too. Compiling it all for another system would
// take minutes.
func TestTheClientBuildsForWindows(t *testing.T) {
	windows := build.Default
	windows.GOOS, windows.CgoEnabled = "windows", false
	// A test binary built with -trimpath does not know GOROOT.
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	windows.GOROOT = strings.TrimSpace(string(root))
	there := namesOf(t, windows, "syscall")
	for _, f := range goFiles(t) {
		if f.test || f.inside("jepsen") || f.inside(".ci") {
			continue
		}
		if builds, err := windows.MatchFile(f.dir, path.Base(f.name)); err != nil {
			t.Error(err)
		} else if !builds {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			if x, ok := s.X.(*ast.Ident); ok && x.Name == "syscall" && !there[s.Sel.Name] {
				t.Errorf("%s: Windows has no syscall.%s: put it into a file with a build constraint", f.position(s), s.Sel.Name)
			}
			return true
		})
	}
}

// namesOf are the exported names of a package of the standard library.
func namesOf(t *testing.T, system build.Context, name string) map[string]bool {
	t.Helper()
	p, err := system.Import(name, "", 0)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, file := range p.GoFiles {
		syntax, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range syntax.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				names[d.Name.Name] = names[d.Name.Name] || d.Recv == nil
			case *ast.GenDecl:
				for _, s := range d.Specs {
					switch s := s.(type) {
					case *ast.TypeSpec:
						names[s.Name.Name] = true
					case *ast.ValueSpec:
						for _, n := range s.Names {
							names[n.Name] = true
						}
					}
				}
			}
		}
	}
	return names
}
