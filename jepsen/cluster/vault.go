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

// Vault is a `memory-graph vault-server` at the place of the client, where all nodes reach it. One at a time may use it.
type Vault struct {
	binary, dir string
	network     Network
	at          string
	run         *process
}

// Files in the folder of a vault.
const (
	vaultData   = "data"
	vaultKey    = "vault.key"
	archivesKey = "archives.key"
)

// vaultReadyWithin bounds the start of a vault, on a machine that has very much else to do.
const vaultReadyWithin = time.Minute

// NewVault prepares a vault in a folder that is not there yet; nothing runs.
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

// Args are what nodes need to use the vault.
func (v *Vault) Args() []string {
	return []string{"--vault-url", "http://" + v.at, "--vault-api-key-file", filepath.Join(v.dir, vaultKey), "--archive-key-file", filepath.Join(v.dir, archivesKey)}
}

// DataDir has what was given to the vault.
func (v *Vault) DataDir() string { return filepath.Join(v.dir, vaultData) }

// Restart ends the process as a crash does, if there is one, and starts it with more arguments. It returns when the vault answers.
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
		err = run.awaitReady(ctx, vaultReadyWithin)
	}
	if err != nil {
		return fmt.Errorf("start the vault: %w", err)
	}
	return nil
}

// Kill ends the process at once and waits until it is gone. Killing what does not run is no error.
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
