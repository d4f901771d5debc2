package rules

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// TestArchitectureNamesExistingFunctions keeps the step tables of docs/internals/architecture.md true when code is renamed or moved.
func TestArchitectureNamesExistingFunctions(t *testing.T) {
	step := regexp.MustCompile(`(?m)^\| \d+ \| \[[^]]+\]\(\.\./\.\./([^)]+)\) \| ([^|]+) \|`)
	steps := step.FindAllStringSubmatch(fileText(t, "docs/internals/architecture.md"), -1)
	if len(steps) < 20 {
		t.Fatalf("found %d steps: the tables have changed their form", len(steps))
	}
	for _, s := range steps {
		declared := functionNames(parse(t, s[1]))
		for name := range strings.SplitSeq(strings.ReplaceAll(s[2], "`", ""), ", ") {
			if !declared[name] {
				t.Errorf("docs/internals/architecture.md names %s, which %s does not declare", name, s[1])
			}
		}
	}
}

// functionNames returns the functions of a file, methods as Type.method.
func functionNames(f *goFile) map[string]bool {
	names := map[string]bool{}
	for _, decl := range f.syntax.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		name := fn.Name.Name
		if fn.Recv != nil {
			receiver := fn.Recv.List[0].Type
			if pointer, ok := receiver.(*ast.StarExpr); ok {
				receiver = pointer.X
			}
			if typ, ok := receiver.(*ast.Ident); ok {
				name = typ.Name + "." + name
			}
		}
		names[name] = true
	}
	return names
}
