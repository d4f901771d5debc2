package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// releasedModule imports nothing from the standard library, so that loading it is fast.
var releasedModule = map[string]string{
	"go.mod": "module example.com/m\ngo 1.26\n",
	"client/a.go": `package client
const MaxBytes = 10
type Config struct{ Name string; n int }
type Reader interface{ Read() }
func Dial(address string) {}
`,
	"part/a.go": `package part
type Module struct{ Size int }
func (*Module) Close() {}
type ModuleCache struct{}
`,
	"other/a.go":                "package other\nfunc Unsupported() {}\n",
	"rpc/plugin/sdk/a.go":       "package sdk\nconst APIVersion = \"1.9.0\"\n",
	"rpc/plugin/sdk/guest/a.go": "package guest\nconst ABIVersion = 2\n",
	"graphgrpc/a.go":            "package graphgrpc\ntype GraphClient interface{ Call() }\n",
}

func TestOnlyIncompatibleChangesOfSupportedNamesFail(t *testing.T) {
	names := api{"client": nil, "part": {"Module"}, "rpc/plugin/sdk": nil, "rpc/plugin/sdk/guest": nil, "graphgrpc": nil}
	release := writeModule(t, "", "")
	for _, c := range []struct{ name, old, new, want string }{
		{"added function", "func Dial(", "func New() {}\nfunc Dial(", ""},
		{"changed private field", "n int", "count uint", ""},
		{"changed unsupported package", "Unsupported", "Other", ""},
		{"removed unsupported name", "ModuleCache", "cache", ""},
		{"raised integer version", "ABIVersion = 2", "ABIVersion = 3", ""},
		{"raised string version", "1.9.0", "1.10.0", ""},
		{"added service method", "Call()", "Call(); Other()", ""},

		{"removed function", "func Dial", "func dial", "client: Dial: removed"},
		{"removed field", "Name string;", "", "Config.Name: removed"},
		{"changed signature", "address string", "port int", "Dial: changed"},
		{"removed field of a supported name", "Size int", "", "part: Module.Size: removed"},
		{"removed method of a supported name", "Close", "close", "part: (*Module).Close: removed"},
		{"added interface method", "Read()", "Read(); Reset()", "Reader.Reset: added"},
		{"removed service method", "Call()", "", "GraphClient.Call: removed"},
		{"raised other constant", "MaxBytes = 10", "MaxBytes = 11", "MaxBytes: value changed"},
		{"lowered integer version", "ABIVersion = 2", "ABIVersion = 1", "ABIVersion: value changed"},
		{"lowered string version", "1.9.0", "1.8.0", "APIVersion: value changed"},
		{"removed package", "package sdk", "//go:build ignore\n\npackage sdk", "rpc/plugin/sdk"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := names.check(release, writeModule(t, c.old, c.new))
			if c.want == "" && err != nil {
				t.Errorf("got %v, want the change accepted", err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

// writeModule writes releasedModule with one replacement, and returns its directory.
func writeModule(t *testing.T, old, new string) string {
	t.Helper()
	files := fstest.MapFS{}
	replaced := false
	for name, text := range releasedModule {
		replaced = replaced || strings.Contains(text, old)
		files[name] = &fstest.MapFile{Data: []byte(strings.Replace(text, old, new, 1))}
	}
	if !replaced {
		t.Fatalf("no file contains %q", old)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}
