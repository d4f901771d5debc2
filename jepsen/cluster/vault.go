package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// Vault is a `memory-graph vault-server` on the client's host, which all nodes can reach. It is not safe for concurrent
// use.
type Vault struct {
	binary, dir string
	network     Network
	at          string
	run         *process
}

// Files in a vault's directory.
const (
	vaultData   = "data"
	vaultKey    = "vault.key"
	archivesKey = "archives.key"
)

// vaultReadyTimeout bounds the start of a vault on a heavily loaded machine.
const vaultReadyTimeout = time.Minute

// NewVault prepares a vault in a new directory, without starting it.
func NewVault(binary, dir string, network Network) (*Vault, error) {
	at, err := network.Place(Client)
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	for _, name := range []string{vaultKey, archivesKey} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(randomKey()), 0o600); err != nil {
			return nil, fmt.Errorf("vault: %w", err)
		}
	}
	return &Vault{binary: binary, dir: dir, network: network, at: at.API}, nil
}

// Args returns the arguments that make a node use the vault.
func (v *Vault) Args() []string {
	return []string{"--vault-url", "http://" + v.at, "--vault-api-key-file", filepath.Join(v.dir, vaultKey), "--archive-key-file", filepath.Join(v.dir, archivesKey)}
}

// DataDir returns the directory of the vault's stored data.
func (v *Vault) DataDir() string { return filepath.Join(v.dir, vaultData) }

// Restart kills the process, if any, starts a new one with additional arguments, and waits until it responds.
func (v *Vault) Restart(ctx context.Context, args ...string) error {
	if err := v.Kill(); err != nil {
		return err
	}
	cmd := exec.Command(v.binary, append([]string{
		"vault-server", "--addr", v.at, "--data-dir", v.DataDir(), "--api-key-file", filepath.Join(v.dir, vaultKey), "--log-level", "warn",
	}, args...)...)
	run, err := startProcess(cmd, func(cmd *exec.Cmd) error { return v.network.Start(cmd, Client) })
	if err == nil {
		v.run = run
		err = run.awaitReady(ctx, vaultReadyTimeout)
	}
	if err != nil {
		return fmt.Errorf("start the vault: %w", err)
	}
	return nil
}

// Kill kills the process and waits for it to exit. It does nothing if the vault is stopped.
func (v *Vault) Kill() error {
	if v.run == nil {
		return nil
	}
	if err := v.run.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill the vault: %w", err)
	}
	<-v.run.done
	v.run = nil
	return nil
}
