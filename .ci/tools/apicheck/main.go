// Command apicheck fails when the exported Go API of the repository is incompatible with that of a release.
//
// A baseline is a txtar archive of Go declarations, one file per package, so it can be read and diffed, needs no git
// history and does not depend on the export data format of a toolchain. apicheck type-checks the baseline and compares
// it with the working tree using golang.org/x/exp/apidiff. With -write it generates the baseline instead.
package main

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	root := flag.String("root", ".", "root directory of the module")
	write := flag.Bool("write", false, "write the baseline from the module instead of checking the module against it")
	flag.Parse()
	log.SetFlags(0)
	if flag.NArg() == 0 {
		log.Fatal("usage: apicheck [-root DIR] [-write] BASELINE...")
	}
	if err := run(*root, *write, flag.Args()...); err != nil {
		log.Fatal(err)
	}
}

func run(root string, write bool, baselines ...string) error {
	current, err := load(root)
	if err != nil {
		return err
	}
	for _, path := range baselines {
		err = errors.Join(err, check(current, path, write))
	}
	return err
}

func check(current module, path string, write bool) error {
	if write {
		if err := os.WriteFile(path, formatBaseline(current), 0o644); err != nil {
			return err
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	released, err := parseBaseline(text, current)
	if err != nil {
		return err
	}
	name := filepath.Base(path)
	broken, added := compare(released, current)
	if write && len(broken)+len(added) > 0 {
		return fmt.Errorf("the new baseline differs from its source:\n%s", strings.Join(append(broken, added...), "\n"))
	}
	if len(broken) > 0 {
		return fmt.Errorf("incompatible with the Go API in %s (see docs/reference/compatibility.md):\n%s",
			name, strings.Join(broken, "\n"))
	}
	fmt.Printf("apicheck: %s: %d packages are compatible, with %d additions\n", name, len(released.public()), len(added))
	return nil
}

// module is a type-checked Go module.
type module struct {
	path string
	// packages holds the module's packages and all their dependencies, by import path.
	packages map[string]*types.Package
}

// owns reports whether an import path belongs to the module.
func (m module) owns(path string) bool { return strings.HasPrefix(path+"/", m.path+"/") }

// importable reports whether another module can import the package from this one.
func (m module) importable(p *types.Package) bool {
	return m.owns(p.Path()) && p.Name() != "main" && !slices.Contains(strings.Split(p.Path(), "/"), "internal")
}

// public returns the importable packages, sorted by path.
func (m module) public() (found []*types.Package) {
	for _, path := range slices.Sorted(maps.Keys(m.packages)) {
		if m.importable(m.packages[path]) {
			found = append(found, m.packages[path])
		}
	}
	return found
}

// load type-checks the module for linux/amd64. It reads source without function bodies and compiles nothing, so it takes
// a few seconds whatever the state of the build cache.
func load(root string) (module, error) {
	roots, err := packages.Load(&packages.Config{
		Dir: root,
		Env: append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedModule | packages.NeedImports | packages.NeedDeps | packages.NeedTypes |
			packages.NeedSyntax,
		ParseFile: parseDeclarations,
	}, "./...")
	if err != nil {
		return module{}, fmt.Errorf("load %s: %w", root, err)
	}
	if len(roots) == 0 || roots[0].Module == nil {
		return module{}, fmt.Errorf("load %s: no Go module there", root)
	}
	m := module{path: roots[0].Module.Path, packages: map[string]*types.Package{}}
	var problems []error
	packages.Visit(roots, nil, func(p *packages.Package) {
		if len(p.Syntax) > 0 || p.Types == types.Unsafe { // a directory of tests alone is no package
			m.packages[p.PkgPath] = p.Types
		}
		for _, e := range p.Errors {
			if e.Kind != packages.TypeError {
				problems = append(problems, e)
			}
		}
		for _, e := range p.TypeErrors {
			if !e.Soft && m.owns(p.PkgPath) { // missing bodies and the imports that only they used are soft errors
				problems = append(problems, e)
			}
		}
	})
	return m, errors.Join(problems...)
}

func parseDeclarations(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
	file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range file.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok {
			fn.Body = nil
		}
	}
	return file, nil
}
