//go:build unix

package server

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestPluginCacheIsKeptOnlyIfPrivate(t *testing.T) {
	for mode, wantKept := range map[os.FileMode]bool{0o700: true, 0o755: true, 0o770 | os.ModeSetgid: false, 0o707: false} {
		dir := t.TempDir()
		code := filepath.Join(dir, "code")
		if err := errors.Join(os.WriteFile(code, nil, 0o600), os.Chmod(dir, mode)); err != nil {
			t.Fatal(err)
		}
		if got := preparePluginCache(dir, hclog.NewNullLogger()); got != dir || !isPrivateDir(dir) {
			t.Errorf("%v: got %q, private: %v", mode, got, isPrivateDir(dir))
		}
		if _, err := os.Stat(code); (err == nil) != wantKept {
			t.Errorf("%v: cached code: %v, want kept: %v", mode, err, wantKept)
		}
	}
}

func TestPluginCacheReplacesASymlinkAndSparesItsTarget(t *testing.T) {
	target, dir := t.TempDir(), filepath.Join(t.TempDir(), compiledDir)
	file := filepath.Join(target, "file")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Symlink(target, dir)); err != nil {
		t.Fatal(err)
	}
	if got := preparePluginCache(dir, hclog.NewNullLogger()); got != dir || !isPrivateDir(dir) {
		t.Errorf("got %q, private: %v", got, isPrivateDir(dir))
	}
	if _, err := os.Stat(file); err != nil {
		t.Error(err)
	}
}

func TestPluginCacheIsOptional(t *testing.T) {
	if got := preparePluginCache(filepath.Join(t.TempDir(), "absent", compiledDir), hclog.NewNullLogger()); got != "" {
		t.Errorf("got %q for a directory that cannot be created", got)
	}
}
