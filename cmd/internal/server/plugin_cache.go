package server

import (
	"fmt"
	"os"

	"github.com/hashicorp/go-hclog"
)

// preparePluginCache returns dir once it is a directory that only its owner can write to, or "" if it cannot be made
// one; plugins are then compiled at every start.
//
// The cache holds machine code that runs unverified. One that other users could write to, as after Kubernetes has
// applied an fsGroup to the volume, is therefore deleted and not just made private again.
func preparePluginCache(dir string, logger hclog.Logger) string {
	if isPrivateDir(dir) {
		return dir
	}
	if _, err := os.Lstat(dir); err == nil {
		logger.Info("recreating the cache of compiled plugins: it is not a directory that only its owner can write to", "path", dir)
	}
	if err := recreatePrivateDir(dir); err != nil {
		logger.Warn("running without a cache of compiled plugins", "error", err)
		return ""
	}
	return dir
}

func recreatePrivateDir(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if !isPrivateDir(dir) {
		return fmt.Errorf("%s: the file system ignores the mode 0700", dir)
	}
	return nil
}

func isPrivateDir(dir string) bool {
	info, err := os.Lstat(dir)
	return err == nil && info.IsDir() && info.Mode().Perm()&0o022 == 0
}
