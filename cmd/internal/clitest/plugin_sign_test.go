package clitest

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

// TestANodeTakesWhatIsSigned signs a plugin as its author does, and has nodes with several keys, and with a pin, look at it.
func TestANodeTakesWhatIsSigned(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("next", 0o700), os.WriteFile("next/plugin.wasm", []byte(strings.Replace(nextABI, "A\x02", "A\x01", 1)), 0o600),
		os.WriteFile("next/plugin.json", []byte(`{"name": "next", "version": "1.0.0", "api_version": "1.0.0", "hooks": ["before_create_node"]}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"plugin", "key", "ours"}, {"plugin", "key", "theirs"}, {"plugin", "build", "next"}, {"plugin", "sign", "next", "--key", "ours", "--file", "signed.wasm"},
	} {
		if r := execute(t, "", args...); r.code != exitOK {
			t.Fatalf("%v: %+v", args, r)
		}
	}
	r := execute(t, "", "plugin", "validate", "signed.wasm", "-o", "json")
	var about struct {
		SignedBy string `json:"signed_by"`
	}
	if err := json.Unmarshal([]byte(r.out), &about); err != nil || !strings.Contains(content(t, "ours.pub"), about.SignedBy) || about.SignedBy == "" {
		t.Errorf("%+v: %v", r, err)
	}
	plain, err := module.Read("next.wasm")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, file, refused string
		config              config.Plugins
	}{
		{"nobody asks", "next.wasm", "", config.Plugins{}},
		{"one of two keys", "signed.wasm", "", config.Plugins{KeyFiles: []string{"theirs.pub", "ours.pub"}}},
		{"another key", "signed.wasm", "which is not in this node's --plugin-keys", config.Plugins{KeyFiles: []string{"theirs.pub"}}},
		{"no signature", "next.wasm", "is not signed", config.Plugins{KeyFiles: []string{"ours.pub"}}},
		{"no signature, but a pin", "next.wasm", "", config.Plugins{KeyFiles: []string{"ours.pub"}, Pins: []string{"next=" + plain.Digest()}}},
	} {
		trust, err := c.config.Trust()
		if err != nil {
			t.Fatal(err)
		}
		m, err := module.Read(c.file)
		if err != nil {
			t.Fatal(err)
		}
		if err := trust.Check(m); (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestKeysOfPlugins(t *testing.T) {
	t.Chdir(t.TempDir())
	if r := execute(t, "", "plugin", "key", "k"); r.code != exitOK || !strings.Contains(r.out, "--plugin-keys k.pub") {
		t.Fatalf("%+v", r)
	}
	before := content(t, "k")
	if r := execute(t, "", "plugin", "key", "k"); r.code != exitFailed || content(t, "k") != before {
		t.Errorf("a key is written over: %+v", r)
	}
	if info, err := os.Stat("k"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info.Mode(), err)
	}
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"k": "needs only the public key", "empty": "no public key", "none": "none"} {
		c := config.Plugins{KeyFiles: []string{file}}
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "--plugin-keys") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", file, err)
		}
	}
	if _, err := administer.ReadPrivateKey(&cli.Program{}, "k.pub"); err == nil || !strings.Contains(err.Error(), "no PEM private key") {
		t.Errorf("got %v", err)
	}
}

func content(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
