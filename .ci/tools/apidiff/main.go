// Command apidiff fails if the supported Go API of a checkout is incompatible with that of a release.
//
// It runs golang.org/x/exp/apidiff on the source of both. The command of that module would compile both, and knows neither
// the supported names nor the two changes that the manual allows.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/mod/semver"
	"golang.org/x/tools/go/packages"
)

// An api maps the directory of each package to its supported names. Without names, the whole package is supported.
type api map[string][]string

// supported is "Go API" in docs/reference/rules/sdks.md.
var supported = api{
	"cmd/program":                         nil,
	"proto/llm/memory/graph/v1":           nil,
	"proto/llm/memory/graph/v1/graphgrpc": nil,
	"rpc/client":                          nil,
	"rpc/plugin/plugintest":               nil,
	"rpc/plugin/sdk":                      nil,
	"rpc/plugin/sdk/guest":                nil,
	"rpc/plugin":                          {"Source", "BuiltIn"},
	"rpc/plugin/module":                   {"Module"},
}

// versionConstants may rise, but not fall.
var versionConstants = []string{"rpc/plugin/sdk.APIVersion", "rpc/plugin/sdk/guest.ABIVersion"}

// These match apidiff's messages.
var (
	changedName        = regexp.MustCompile(`^(?:\(\*)?(\w+)`)
	valueChanged       = regexp.MustCompile(`^(\w+): value changed from `)
	serviceMethodAdded = regexp.MustCompile(`^\w+(Client|Server)\.[A-Z]\w*: added$`)
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apidiff RELEASE_DIR CHECKOUT_DIR")
	}
	if err := supported.check(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
	fmt.Println("apidiff: the supported Go API is compatible with the last release")
}

func (a api) check(releaseDir, checkoutDir string) error {
	released, err := a.load(releaseDir)
	if err != nil {
		return err
	}
	current, err := a.load(checkoutDir)
	if err != nil {
		return err
	}
	var broken []string
	for _, dir := range slices.Sorted(maps.Keys(a)) {
		for _, change := range apidiff.Changes(released[dir], current[dir]).Changes {
			if !change.Compatible && a.covers(dir, change.Message) && !isAllowed(dir, change.Message, released[dir], current[dir]) {
				broken = append(broken, dir+": "+change.Message)
			}
		}
	}
	if len(broken) > 0 {
		return fmt.Errorf("incompatible with the last release (see docs/reference/compatibility.md):\n%s", strings.Join(broken, "\n"))
	}
	return nil
}

// covers reports whether a message is about a supported name, or about one of its fields or methods.
func (a api) covers(dir, message string) bool {
	m := changedName.FindStringSubmatch(message)
	return a[dir] == nil || m == nil || slices.Contains(a[dir], m[1])
}

// isAllowed reports whether a change adds a method to a generated service, or raises a version constant.
func isAllowed(dir, message string, released, current *types.Package) bool {
	if path.Base(dir) == "graphgrpc" && serviceMethodAdded.MatchString(message) {
		return true
	}
	m := valueChanged.FindStringSubmatch(message)
	if m == nil || !slices.Contains(versionConstants, dir+"."+m[1]) {
		return false
	}
	before := released.Scope().Lookup(m[1]).(*types.Const).Val()
	after := current.Scope().Lookup(m[1]).(*types.Const).Val()
	if before.Kind() == constant.String {
		return semver.Compare("v"+constant.StringVal(after), "v"+constant.StringVal(before)) > 0
	}
	return constant.Compare(after, token.GTR, before)
}

// load type-checks the packages for linux/amd64, and returns them by directory. It reads source without function bodies and
// compiles nothing, so it takes a few seconds whatever the state of the build cache.
func (a api) load(root string) (map[string]*types.Package, error) {
	var patterns []string
	for dir := range a {
		patterns = append(patterns, "./"+dir)
	}
	roots, err := packages.Load(&packages.Config{
		Dir: root,
		Env: append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0"),
		Mode: packages.NeedName | packages.NeedModule | packages.NeedImports | packages.NeedDeps | packages.NeedTypes |
			packages.NeedSyntax,
		ParseFile: parseDeclarations,
	}, patterns...)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", root, err)
	}
	if err := problemsOf(roots); err != nil {
		return nil, fmt.Errorf("load %s: %w", root, err)
	}
	byDir := map[string]*types.Package{}
	for _, p := range roots {
		byDir[strings.TrimPrefix(p.PkgPath, p.Module.Path+"/")] = p.Types
	}
	return byDir, nil
}

// problemsOf ignores soft type errors, which missing bodies and the imports that only they used cause.
func problemsOf(roots []*packages.Package) error {
	var problems []error
	for p := range packages.Postorder(roots) {
		for _, e := range p.Errors {
			if e.Kind != packages.TypeError {
				problems = append(problems, e)
			}
		}
		for _, e := range p.TypeErrors {
			if !e.Soft && p.Module != nil && p.Module.Main {
				problems = append(problems, e)
			}
		}
	}
	return errors.Join(problems...)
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
