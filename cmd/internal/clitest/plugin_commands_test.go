package clitest

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
)

// TestANewPlugin writes one, and does with it what its author would, without a server.
func TestANewPlugin(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	t.Chdir(t.TempDir())
	if r := execute(t, "", "plugin", "new", "My Guard"); r.code != exitUsage {
		t.Errorf("a name with a blank: %+v", r)
	}
	if r := execute(t, "", "plugin", "new", "my_guard"); r.code != exitOK || !strings.Contains(r.out, "created my_guard") {
		t.Fatalf("%+v", r)
	}
	if r := execute(t, "", "plugin", "new", "my_guard"); r.code != exitFailed {
		t.Errorf("a second one in the same folder: %+v", r)
	}
	r := execute(t, "", "plugin", "validate", "my_guard", "-o", "json")
	var about struct{ Name, Digest string }
	if err := json.Unmarshal([]byte(r.out), &about); err != nil || about.Name != "my_guard" || len(about.Digest) != 64 {
		t.Fatalf("%+v: %v", r, err)
	}
	if r := execute(t, "", "plugin", "bench", "my_guard", "--calls", "10", "--bytes", "100"); r.code != exitOK || !strings.Contains(r.out, "before_create_node") {
		t.Errorf("%+v", r)
	}
	if err := os.WriteFile(filepath.Join("my_guard", "plugin.json"), []byte(`{"name": "../x"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := execute(t, "", "plugin", "validate", "my_guard"); r.code != exitFailed || !strings.Contains(r.err, "name") {
		t.Errorf("a bad manifest: %+v", r)
	}
}

func TestAConfigurationMayBeGivenAsIs(t *testing.T) {
	p := surroundings(nil, io.Discard, io.Discard)
	if got, err := administer.ReadConfig(p, ` {"key": "x"}`); err != nil || string(got) != ` {"key": "x"}` {
		t.Errorf("got %s, %v", got, err)
	}
	file := filepath.Join(t.TempDir(), "c.json")
	if err := os.WriteFile(file, []byte(`{}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := administer.ReadConfig(p, file); err != nil || string(got) != `{}` {
		t.Errorf("got %s, %v", got, err)
	}
}

// nextABI is a module that does nothing, and speaks version 2 of docs/reference/plugin-abi.md.
const nextABI = "\x00asm\x01\x00\x00\x00\x01\x1b\x05`\x00\x01\x7f`\x01\x7f\x01\x7f`\x02\x7f\x7f\x01~`\x00\x00`\x04\x7f\x7f\x7f\x7f\x01\x7f\x02\x01\x00\x03\x04\x03\x00\x01\x02" +
	"\x05\x03\x01\x00\x01\a0\x04\x06memory\x02\x00\x0emg_abi_version\x00\x00\bmg_alloc\x00\x01\amg_hook\x00\x02\n\x11\x03\x04\x00A\x02\v\x05\x00A\x80 \v\x04\x00B\x00\v"

// TestAPluginThatDoesNotStartIsNotValid: what no server could run is found before it is installed.
func TestAPluginThatDoesNotStartIsNotValid(t *testing.T) {
	folder := t.TempDir()
	manifest := `{"name": "next", "version": "1.0.0", "api_version": "1.0.0", "hooks": ["before_create_node"]}`
	if err := errors.Join(os.WriteFile(filepath.Join(folder, "plugin.json"), []byte(manifest), 0o600), os.WriteFile(filepath.Join(folder, "plugin.wasm"), []byte(nextABI), 0o600)); err != nil {
		t.Fatal(err)
	}
	if r := execute(t, "", "plugin", "validate", folder); r.code != exitFailed || !strings.Contains(r.err, "uses ABI version 2") {
		t.Errorf("got %+v", r)
	}
}
