package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// releasedModule imports nothing from the standard library, so that loading it is fast.
var releasedModule = map[string]string{
	"go.mod": "module example.com/m\ngo 1.26\n",
	"fsm/a.go": `package fsm
import "example.com/m/internal/x"
const FeatureLevel = 2
const MaxBytes = 10
const Share, Mark = 0.1, 'a'
type Store struct { Name string; base; n int }
type base struct{}
func (base) Promoted() {}
func (*Store) Get(id string) x.ID { return 0 }
type Reader interface{ Read() }
type Set[T comparable] struct{ m map[T]bool }
func (s *Set[T]) Add(T) {}
func Open[T any](options ...T) {}
type Moved struct{}
`,
	"internal/x/x.go":     "package x\ntype ID int\ntype Moved struct{}\nfunc Private() {}\n",
	"rpc/plugin/sdk/a.go": "package sdk\nconst APIVersion = \"1.9.0\"\n",
	"graphgrpc/a.go":      "package graphgrpc\ntype GraphClient interface{ Call() }\n",
}

func TestChanges(t *testing.T) {
	baseline := filepath.Join(t.TempDir(), "api.txt")
	if err := run(writeModule(t, "", ""), baseline, true); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, old, new, want string }{
		{"added function", "type Moved", "func New() {}\ntype Moved", ""},
		{"changed private field", "n int", "count uint", ""},
		{"changed internal package", "func Private() {}", "", ""},
		{"raised integer version", "FeatureLevel = 2", "FeatureLevel = 3", ""},
		{"raised string version", "1.9.0", "1.10.0", ""},
		{"added service method", "Call()", "Call(); Other()", ""},

		{"removed function", "func Open[", "func open[", "fsm: Open: removed"},
		{"removed field", "Name string;", "", "Store.Name: removed"},
		{"removed promoted method", "Promoted", "promoted", "Promoted"},
		{"changed signature", "id string", "id int", "Get: changed"},
		{"no longer comparable", "n int", "n []int", "old is comparable"},
		{"type moved behind an alias", "}\ntype Moved struct{}", "}\ntype Moved = x.Moved", "Moved: changed"},
		{"added interface method", "Read()", "Read(); Close()", "Reader.Close: added"},
		{"removed service method", "Call()", "", "GraphClient.Call: removed"},
		{"raised other constant", "MaxBytes = 10", "MaxBytes = 11", "MaxBytes: value changed"},
		{"lowered integer version", "FeatureLevel = 2", "FeatureLevel = 1", "FeatureLevel: value changed"},
		{"lowered string version", "1.9.0", "1.8.0", "APIVersion: value changed"},
		{"removed package", "package sdk", "//go:build ignore\n\npackage sdk", "rpc/plugin/sdk: package removed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := run(writeModule(t, c.old, c.new), baseline, false)
			if c.want == "" && err != nil {
				t.Errorf("got %v, want the change accepted", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

// writeModule writes releasedModule with one replacement and returns its directory.
func writeModule(t *testing.T, old, new string) string {
	t.Helper()
	dir, replaced := t.TempDir(), false
	for name, text := range releasedModule {
		replaced = replaced || strings.Contains(text, old)
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.Replace(text, old, new, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if !replaced {
		t.Fatalf("no file contains %q", old)
	}
	return dir
}
