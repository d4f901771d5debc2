//go:build unix

package clitest

import (
	"path/filepath"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

func scheduledBackupRecordsTheGeneratedKey(t *testing.T, binary string) {
	dir, repository := t.TempDir(), t.TempDir()
	writeFile(t, config.OperatorKeyFile(dir), goodSecret)
	s := startProcess(t, server.Options{Binary: binary, DataDir: dir, Args: []string{"--backup-to", cli.FileURL(repository)}})
	eventually(t, "a verified backup", func() bool {
		names, err := filepath.Glob(filepath.Join(repository, "*.verified"))
		return err == nil && len(names) > 0
	})
	stopProcess(t, s)
	wantAll(t, execute(t, "", "backup", "restore", cli.FileURL(repository), "--data-dir", t.TempDir()).out, "changed: ")
}
