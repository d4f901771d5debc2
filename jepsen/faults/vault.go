package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

// vaultModeDuration is how long the vault stays in one fault mode. Then it crashes, and restarts in the next.
const vaultModeDuration = 1500 * time.Millisecond

// vaultModes returns the vault's arguments for each fault mode, in order. With more failures than these, the nodes
// would repeatedly back off for half a minute.
func vaultModes(seed uint64) [][]string {
	unsteady := func(life uint64) []string {
		return []string{"--faults", fmt.Sprintf("fail=0.05,lost=0.05,torn=0.05,twice=0.1,seed=%d", seed+life)}
	}
	return [][]string{unsteady(0), {"--lies", "forget"}, unsteady(1), {"--lies", "corrupt,repeat"}}
}

// openVault starts a vault without faults.
func (r *Rig) openVault(ctx context.Context) (err error) {
	if r.vault, err = cluster.NewVault(r.config.Binary, filepath.Join(r.config.Dir, "vault"), r.network); err != nil {
		return err
	}
	r.config.Args = append(r.vault.Args(), r.config.Args...)
	return r.vault.Restart(ctx)
}

// startVaultFaults makes the vault fail and return wrong answers until stop is called.
func (r *Rig) startVaultFaults(ctx context.Context) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		all := vaultModes(r.config.Seed)
		for life := 0; ; life++ {
			err := r.vault.Restart(ctx, all[life%len(all)]...)
			if err == nil {
				err = workload.Pause(ctx, vaultModeDuration)
			}
			if ctx.Err() != nil { // stop was called
				err = nil
			} else if err == nil {
				continue
			}
			ended <- err
			return
		}
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

// healVault stops the vault's faults, and restarts it without any.
func (r *Rig) healVault(ctx context.Context) error {
	if r.stopVaultFaults == nil {
		return nil
	}
	err := r.stopVaultFaults()
	r.stopVaultFaults = nil
	return errors.Join(err, r.vault.Restart(ctx))
}

// removeCorruptStores deletes the corrupt stores that nodes have moved aside, as an operator would after inspecting
// them. An erasure waits for that.
func (r *Rig) removeCorruptStores() error {
	if r.vault == nil {
		return nil
	}
	var errs []error
	for _, node := range r.Cluster.Nodes {
		aside, err := filepath.Glob(filepath.Join(node.DataDir(), "store.damaged-*"))
		errs = append(errs, err)
		for _, folder := range aside {
			errs = append(errs, os.RemoveAll(folder))
		}
	}
	return errors.Join(errs...)
}

func (r *Rig) closeVault() error {
	if r.vault == nil {
		return nil
	}
	if r.stopVaultFaults != nil {
		_ = r.stopVaultFaults() // only Settle and Rest report this error
	}
	return r.vault.Kill()
}

// Search searches the disks of all nodes for texts, and the vault for session ids, because everything else there is
// encrypted. Nodes may keep the ids, in receipts. It returns the matching files by disk and text.
func (r *Rig) Search(ctx context.Context, texts, sessions []string) (disks map[string]map[string][]string, err error) {
	disks = map[string]map[string][]string{}
	if disks["vault"], err = remains.Find(ctx, r.vault.DataDir(), sessions); err != nil {
		return nil, fmt.Errorf("disk of the vault: %w", err)
	}
	for session, files := range disks["vault"] { // uploads that a kill interrupted are removed after two days
		files = slices.DeleteFunc(files, func(path string) bool { return strings.Contains(path, "incoming/") })
		disks["vault"][session] = files
		if len(files) == 0 {
			delete(disks["vault"], session)
		}
	}
	key := ""
	if r.security != nil {
		key = r.security.EncryptionKey
	}
	for _, node := range r.Cluster.Nodes {
		if disks[node.Name()], err = remains.FindEncrypted(ctx, node.DataDir(), texts, key); err != nil {
			return nil, fmt.Errorf("disk of %s: %w", node.Name(), err)
		}
	}
	return disks, nil
}
