package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// module is a folder with a module of one package, which has these tests.
func module(t *testing.T, tests string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module example.org/m\n\ngo 1.27.0\n", "p/p.go": "package p\n", "p/p_test.go": "package p\n\nimport \"testing\"\n\n" + tests,
		"p/testdata/q_test.go": "func FuzzHidden(f *testing.F) {}\n",
	} {
		path := filepath.Join(root, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestEveryTargetRuns(t *testing.T) {
	root := module(t, "func FuzzA(f *testing.F) { f.Fuzz(func(*testing.T, []byte) {}) }\n\nfunc FuzzB(f *testing.F) { f.Fuzz(func(*testing.T, string) {}) }\n")
	var out strings.Builder
	if err := run(t.Context(), []string{"-root", root, "-time", "10x"}, &out); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	if text := out.String(); strings.Count(text, "== ") != 2 || !strings.Contains(text, "== p FuzzA\n") || !strings.Contains(text, "== p FuzzB\n") {
		t.Errorf("it ran\n%s", text)
	}
	if err := run(t.Context(), []string{"-root", root, "-time", "10x", "-match", "^FuzzZ"}, &out); err == nil {
		t.Error("that nothing matches is no error")
	}
}

func TestAFindingIsAnError(t *testing.T) {
	root := module(t, "func FuzzA(f *testing.F) {\n\tf.Add(\"x\")\n\tf.Fuzz(func(t *testing.T, s string) { t.Error(s) })\n}\n")
	var out strings.Builder
	if err := run(t.Context(), []string{"-root", root, "-time", "10x"}, &out); err == nil || !strings.Contains(err.Error(), "p FuzzA") {
		t.Errorf("a target that fails: %v\n%s", err, &out)
	}
	if run(t.Context(), []string{"-root", root, "-go", filepath.Join(root, "nothing")}, &out) == nil {
		t.Error("that there is no go is no error")
	}
}
