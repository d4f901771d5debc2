package module_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// TestAModuleInRust runs the example of docs/reference/plugin-abi.md: as it lies there and, where there is a compiler, as its source is.
func TestAModuleInRust(t *testing.T) {
	built, err := os.ReadFile("testdata/rust/plugin.wasm")
	if err != nil {
		t.Fatal(err)
	}
	codes := map[string][]byte{"as built": built}
	file := filepath.Join(t.TempDir(), "plugin.wasm")
	build := exec.Command("rustc", "--edition", "2021", "--target", "wasm32-unknown-unknown", "--crate-type", "cdylib",
		"-C", "opt-level=s", "-C", "strip=symbols", "-o", file, "testdata/rust/plugin.rs")
	if said, err := build.CombinedOutput(); err != nil {
		t.Logf("not built anew: %v %s", err, said)
	} else if codes["built anew"], err = os.ReadFile(file); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../docs/reference/plugin-abi.md")
	if err != nil {
		t.Fatal(err)
	}
	_, manifest, _ := bytes.Cut(page, []byte("```json\n"))
	manifest, _, _ = bytes.Cut(manifest, []byte("```"))
	for name, code := range codes {
		m, err := module.New(manifest, code)
		if err != nil {
			t.Fatal(err)
		}
		p := open(t, m, module.Options{}, `{}`)
		if err := p.Hook(t.Context(), prompt("nothing to see")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		var refusal *sdk.Refusal
		if err := p.Hook(t.Context(), prompt("a secret")); !errors.As(err, &refusal) || *refusal != (sdk.Refusal{Field: "content", Reason: "holds a secret"}) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
