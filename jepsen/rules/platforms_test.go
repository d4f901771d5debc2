package rules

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

func TestTheClientBuildsForWindows(t *testing.T) { checkSyscallNames(t, "windows", "amd64") }

func TestTheProgramBuildsForEveryReleasePlatform(t *testing.T) {
	checkSyscallNames(t, "linux", "arm64")
	checkSyscallNames(t, "darwin", "amd64")
	checkSyscallNames(t, "darwin", "arm64")
}

// checkSyscallNames requires that a platform has every name of package syscall that the program uses there. Compiling
// for it, as `make release` does, would take minutes.
func checkSyscallNames(t *testing.T, goos, goarch string) {
	t.Helper()
	platform := build.Default
	platform.GOOS, platform.GOARCH, platform.CgoEnabled = goos, goarch, false
	// A test binary built with -trimpath does not know GOROOT.
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	platform.GOROOT = strings.TrimSpace(string(root))
	there := namesOf(t, platform, "syscall")
	for _, f := range goFiles(t) {
		if f.test || f.inside("jepsen") || f.inside(".ci") {
			continue
		}
		if builds, err := platform.MatchFile(filepath.Join(repositoryRoot, f.dir), path.Base(f.name)); err != nil {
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
				t.Errorf("%s: %s/%s has no syscall.%s: put it into a file with a build constraint", f.position(s), goos, goarch, s.Sel.Name)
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
