package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

func TestEncryptionSettings(t *testing.T) {
	key, dir := keyring.Generate(), t.TempDir()
	file := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	for name, tt := range map[string]struct {
		file, keys, dataDir string
		encrypted           bool
		wantError, warning  string
	}{
		"nothing":                     {},
		"a variable":                  {keys: key, encrypted: true},
		"a file saved on Windows":     {file: file("windows", textfile.BOM+key+"\r\n"), encrypted: true},
		"a file before a variable":    {file: file("off", "plaintext\n"+key), keys: key},
		"an empty file":               {file: file("empty", ""), keys: key, wantError: "contains no key"},
		"a missing file":              {file: filepath.Join(dir, "missing"), wantError: "--encryption-key-file"},
		"a blank variable":            {keys: " ", wantError: "ENCRYPTION_KEY: contains no key"},
		"a key in the data directory": {file: file("key", key), dataDir: dir, encrypted: true, warning: "inside the data directory"},
	} {
		c := &Config{}
		cmd := serverCommand(c)
		from, err := Load(cmd, c, environment(map[string]string{
			EncryptionKeyFileVariable: tt.file, EncryptionKeyVariable: tt.keys, "DB_PATH": tt.dataDir,
		}))
		if (err != nil) != (tt.wantError != "") || err != nil && !strings.Contains(err.Error(), tt.wantError) {
			t.Errorf("%s: got %v, want %q", name, err, tt.wantError)
		}
		if c.API(nil).EncryptedAtRest != tt.encrypted || c.Node(nil, nil).Store.Keys.Encrypts() != tt.encrypted {
			t.Errorf("%s: want encrypted = %v", name, tt.encrypted)
		}
		if got := strings.Join(c.Warnings, "\n"); (got == "") != (tt.warning == "") || !strings.Contains(got, tt.warning) {
			t.Errorf("%s: warnings are %q", name, got)
		}
		var printed strings.Builder
		if err := c.Print(&printed, cmd, from); err != nil || strings.Contains(printed.String(), key) {
			t.Errorf("%s: --print-config shows the key, or fails: %v", name, err)
		}
	}
}
