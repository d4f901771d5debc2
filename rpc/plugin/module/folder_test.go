package module_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

const manifest = `{"name":"by-hand","version":"1.0.0","api_version":"1.0.0","hooks":["before_create_node"]}`

func write(t *testing.T, name string, content []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestAFolderAndAFileAreTheSameModule: what an operator sees as a folder, the others get as a file, and the sum of the file says it.
func TestAFolderAndAFileAreTheSameModule(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/a/plugin.json", []byte(manifest))
	write(t, dir+"/a/plugin.wasm", wat{hook: pass}.code())
	a, err := module.Read(dir + "/a")
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/b.wasm", a.Packed())
	b, err := module.Read(dir + "/b.wasm")
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(a.Packed())
	if a.Digest() != b.Digest() || !bytes.Equal(a.Packed(), b.Packed()) || a.Digest() != hex.EncodeToString(sum[:]) {
		t.Errorf("folder %s, file %s, sum %x", a.Digest(), b.Digest(), sum)
	}
	other, err := module.New([]byte(strings.Replace(manifest, "1.0.0", "1.0.1", 1)), a.Packed())
	if err != nil {
		t.Fatal(err)
	}
	if other.Digest() == a.Digest() || other.Manifest().Version != "1.0.1" {
		t.Error("another manifest makes no other module")
	}
}

func TestAllPluginsOfAFolderAreRead(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/README.md", nil)
	write(t, dir+"/good/plugin.json", []byte(manifest))
	write(t, dir+"/good/plugin.wasm", wat{hook: pass}.code())
	write(t, dir+"/half/plugin.json", []byte(manifest))
	write(t, dir+"/twin/plugin.json", []byte(manifest))
	write(t, dir+"/twin/plugin.wasm", wat{hook: pass}.code())
	all, err := module.ReadDir(dir)
	if len(all) != 1 || err == nil || !strings.Contains(err.Error(), "half") || !strings.Contains(err.Error(), "already that of") {
		t.Errorf("got %d and %v", len(all), err)
	}
	if one, err := module.ReadDir(dir + "/good"); err != nil || len(one) != 1 {
		t.Errorf("got %d and %v", len(one), err)
	}
	if _, err := module.ReadDir(dir + "/none"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestTheRootOfAVolumeIsAPluginDirectory(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/lost+found/#12", nil)
	if all, err := module.ReadDir(dir); len(all) != 0 || err != nil {
		t.Errorf("got %d and %v", len(all), err)
	}
}

func TestLinksAreNotFollowed(t *testing.T) {
	dir := t.TempDir()
	write(t, dir+"/real/plugin.json", []byte(manifest))
	write(t, dir+"/real/plugin.wasm", wat{hook: pass}.code())
	write(t, dir+"/linked/plugin.json", []byte(manifest))
	for name, to := range map[string]string{
		"/folder": "real", "/absolute": dir + "/real", "/linked/plugin.wasm": "../real/plugin.wasm", "/file.wasm": "real/plugin.wasm",
	} {
		if err := os.Symlink(to, dir+name); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"folder", "absolute", "linked", "file.wasm"} {
		if _, err := module.Read(filepath.Join(dir, name)); !errors.Is(err, module.ErrInvalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestManifestsAreChecked(t *testing.T) {
	code := wat{hook: pass}.code()
	with := func(more string) string { return strings.TrimSuffix(manifest, "}") + "," + more + "}" }
	for text, want := range map[string]string{
		``:                                 "EOF",
		`[]`:                               "cannot unmarshal",
		manifest + `{}`:                    "trailing data",
		with(`"path":"/etc"`):              `unknown field "path"`,
		with(`"name":"../../etc/cron.d"`):  "name",
		with(`"memory_mib":100000`):        "memory_mib",
		with(`"memory_mib":-1`):            "memory_mib",
		with(`"grants":["network"]`):       "grant",
		with(`"grants":["clock","clock"]`): "grant",
		with(`"api_version":"2.0.0"`):      "api_version",
		with(`"description":"` + strings.Repeat(" ", 1<<17) + `"`): "at most",
		with(`"config_schema":` + strings.Repeat("[", 20_000)):     "depth",
	} {
		if _, err := module.New([]byte(text), code); !errors.Is(err, module.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %s", text, err, want)
		}
	}
}

func FuzzModules(f *testing.F) {
	good := wat{hook: pass, entries: 3}.module(f).Packed()
	f.Add(good)
	f.Add(good[:len(good)/2])
	f.Add(bytes.ReplaceAll(good, []byte{0x41}, []byte{0xff}))
	s, err := module.NewSandbox(f.Context(), module.Options{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := module.Decode(b)
		if err != nil {
			return
		}
		again, err := module.Decode(m.Packed())
		if err != nil || again.Digest() != m.Digest() {
			t.Fatalf("a module is not the same when it is read again: %v", err)
		}
		if p, err := s.Source(m).Open(t.Context()); err == nil {
			p.Shutdown(t.Context())
		}
	})
}

func TestAByteOrderMarkDoesNotChangeTheModule(t *testing.T) {
	code := wat{hook: pass}.code()
	plain, err := module.New([]byte(manifest), code)
	if err != nil {
		t.Fatal(err)
	}
	if marked, err := module.New([]byte("\ufeff"+manifest), code); err != nil || marked.Digest() != plain.Digest() {
		t.Errorf("got another module, or %v", err)
	}
}
