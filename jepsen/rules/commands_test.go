package rules

import (
	"slices"
	"strings"
	"testing"
)

func TestPackageProgramHasFewTestFiles(t *testing.T) {
	const maxTestFiles = 3
	tests := 0
	for _, f := range goFiles(t) {
		if f.dir == "cmd/program" && f.test {
			tests++
		}
	}
	if tests > maxTestFiles {
		t.Errorf("cmd/program has %d test files, at most %d: tests of commands belong in cmd/internal/clitest", tests, maxTestFiles)
	}
}

// A test binary that links the server or the store takes several times as long to build. Indirect imports count too.
func TestClientPackagesDoNotImportTheServer(t *testing.T) {
	server := []string{"cmd/internal/config", "cmd/internal/server", "rpc", "cluster", "fsm", "fsm/store"}
	imports := importsByDirectory(t)
	visited := map[string]bool{}
	var visit func(dir, chain string)
	visit = func(dir, chain string) {
		if visited[dir] {
			return
		}
		visited[dir] = true
		if slices.Contains(server, dir) {
			t.Errorf("%s: move what the client needs to a leaf package, such as cmd/internal/setting", chain)
			return
		}
		for _, imported := range imports[dir] {
			visit(imported, chain+" imports "+imported)
		}
	}
	for _, dir := range []string{"cmd/internal/cli", "cmd/internal/render", "cmd/internal/setting", "cmd/internal/tablefile", "rpc/evaluate"} {
		if len(imports[dir]) == 0 {
			t.Errorf("found no imports of %s: has it moved?", dir)
		}
		visit(dir, dir)
	}
}

// importsByDirectory maps each directory to those of this module that it imports outside its tests.
func importsByDirectory(t *testing.T) map[string][]string {
	t.Helper()
	imports := map[string][]string{}
	for _, f := range goFiles(t) {
		for _, p := range f.imports {
			if dir, ok := strings.CutPrefix(p, modulePath+"/"); ok && !f.test {
				imports[f.dir] = append(imports[f.dir], dir)
			}
		}
	}
	return imports
}
