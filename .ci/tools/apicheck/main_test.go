package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// releasedModule imports nothing from the standard library, so that loading it is fast.
var releasedModule = map[string]string{
	"go.mod": "module example.com/m\ngo 1.26\n",
	"fsm/a.go": `package fsm
import ("example.com/m/internal/x"; "example.com/m/internal/y")
var _ y.Other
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
type Moved struct{ N int }; func (Moved) Next() *Moved { return nil }
func Move(Moved) {}
type Exposed = x.Hidden
type Plain struct{}
`,
	"internal/x/x.go": `package x
type ID int
type Hidden struct{ Field int }
func Private() {}
`,
	"internal/y/y.go": `package y
type Other struct{ Field int }
type Moved struct{ N int }; func (m Moved) Next() *Moved { return nil }
type Renamed struct{ N, Added int }; func (Renamed) Next() *Renamed { return nil }
type NoField struct{}; func (NoField) Next() *NoField { return nil }
type NoMethod struct{ N int }
`,
	"user/a.go":           "package user\nimport \"example.com/m/fsm\"\nfunc Use([]fsm.Moved) {}\ntype Empty struct{}\n",
	"rpc/plugin/sdk/a.go": "package sdk\nconst APIVersion = \"1.9.0\"\n",
	"graphgrpc/a.go":      "package graphgrpc\ntype GraphClient interface{ Call() }\n",
}

func TestChanges(t *testing.T) {
	const moved = "type Moved struct{ N int }; func (Moved) Next() *Moved { return nil }"
	baseline := filepath.Join(t.TempDir(), "api.txt")
	if err := run(writeModule(t, "", ""), true, baseline); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, old, new, want string }{
		{"added function", "func Move(", "func New() {}\nfunc Move(", ""},
		{"changed private field", "n int", "count uint", ""},
		{"changed internal package", "func Private() {}", "", ""},
		{"raised integer version", "FeatureLevel = 2", "FeatureLevel = 3", ""},
		{"raised string version", "1.9.0", "1.10.0", ""},
		{"added service method", "Call()", "Call(); Other()", ""},
		{"type moved behind an alias", moved, "type Moved = y.Moved", ""},
		{"type moved, renamed and extended", moved, "type Moved = y.Renamed", ""},
		{"type behind an alias moved again", "= x.Hidden", "= y.Other", ""},
		{"type behind an alias moved back", "= x.Hidden", "struct{ Field int }", ""},

		{"removed function", "func Open[", "func open[", "fsm: Open: removed"},
		{"removed field", "Name string;", "", "Store.Name: removed"},
		{"removed promoted method", "Promoted", "promoted", "Promoted"},
		{"changed signature", "id string", "id int", "Get: changed"},
		{"no longer comparable", "n int", "n []int", "old is comparable"},
		{"moved type lost a field", moved, "type Moved = y.NoField", "Moved.N: removed"},
		{"moved type lost a method", moved, "type Moved = y.NoMethod", "Moved.Next: removed"},
		{"type behind an alias lost a field", "Hidden struct{ Field int }", "Hidden struct{}", "Exposed.Field: removed"},
		{"two types merged", "Empty struct{}", "Empty = fsm.Plain", "user: Empty: changed"},
		{"added interface method", "Read()", "Read(); Close()", "Reader.Close: added"},
		{"removed service method", "Call()", "", "GraphClient.Call: removed"},
		{"raised other constant", "MaxBytes = 10", "MaxBytes = 11", "MaxBytes: value changed"},
		{"lowered integer version", "FeatureLevel = 2", "FeatureLevel = 1", "FeatureLevel: value changed"},
		{"lowered string version", "1.9.0", "1.8.0", "APIVersion: value changed"},
		{"removed package", "package sdk", "//go:build ignore\n\npackage sdk", "rpc/plugin/sdk: package removed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The second comparison stands for a later release, and sees the types that the first one has renamed.
			err := run(writeModule(t, c.old, c.new), false, baseline, baseline)
			if c.want == "" && err != nil {
				t.Errorf("got %v, want the change accepted", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

func TestAPackageBehindAliasesMayMove(t *testing.T) {
	const source = `package x
type Config struct{ Kind Kind; URL string }
type Kind int
func (Config) Validate() error { return nil }
`
	write := func(dir, source string) string {
		root := t.TempDir()
		err := os.CopyFS(root, fstest.MapFS{
			"go.mod":      {Data: []byte(releasedModule["go.mod"])},
			dir + "/x.go": {Data: []byte(source)},
			"rpc/a.go": {Data: []byte(`package rpc; import "example.com/m/` + dir + `"
				type EmbeddingConfig = x.Config; type Kind = x.Kind; func Open(x.Config) {}`)},
		})
		if err != nil {
			t.Fatal(err)
		}
		return root
	}
	baseline := filepath.Join(t.TempDir(), "api.txt")
	if err := run(write("internal/x", source), true, baseline); err != nil {
		t.Fatal(err)
	}
	if err := run(write("internal/group/x", source), false, baseline, baseline); err != nil {
		t.Errorf("got %v, want the move accepted", err)
	}
	broken := strings.NewReplacer("URL", "Address", "Validate", "Check", "Kind int", "Kind string").Replace(source)
	err := run(write("internal/group/x", broken), false, baseline)
	for _, want := range []string{"EmbeddingConfig.URL: removed", "Validate: removed", "Kind: changed"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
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
