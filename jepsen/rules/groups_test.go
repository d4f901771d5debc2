package rules

import (
	"slices"
	"strings"
	"testing"
)

// groups are the directories of rpc/internal. A package may import its own group and the earlier ones.
var groups = []string{"infra", "datapath", "feature", "protocol", "apitest"}

// groupOf returns the index of a directory's group, or -1.
func groupOf(dir string) int {
	return slices.IndexFunc(groups, func(group string) bool { return strings.HasPrefix(dir+"/", "rpc/internal/"+group+"/") })
}

func TestInternalGroupsImportOnlyEarlierGroups(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || !f.inside("rpc/internal") {
			continue
		}
		own := groupOf(f.dir)
		if own < 0 {
			t.Errorf("%s is not in a package of one of the groups %v", f.name, groups)
			continue
		}
		for _, p := range f.imports {
			if groupOf(strings.TrimPrefix(p, modulePath+"/")) > own {
				t.Errorf("%s: group %s must not import %s", f.name, groups[own], p)
			}
		}
	}
}

func TestTheRootOfRPCStaysSmall(t *testing.T) {
	const maxSourceFiles = 30
	const maxTestFiles = 8
	sources := 0
	tests := 0
	for _, f := range goFiles(t) {
		switch {
		case f.dir != "rpc":
		case f.test:
			tests++
		default:
			sources++
		}
	}
	if tests > maxTestFiles {
		t.Errorf("rpc has %d test files, at most %d: tests of a whole server belong in rpc/internal/apitest", tests, maxTestFiles)
	}
	if sources > maxSourceFiles {
		t.Errorf("rpc has %d source files, at most %d: handlers belong in a package of rpc/internal/feature", sources, maxSourceFiles)
	}
}
