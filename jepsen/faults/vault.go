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
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
)

// vaultLife is how long the vault is in one mood. Then it crashes, and comes back in another one.
const vaultLife = 1500 * time.Millisecond

// moods are what the vault is like while the load works, one after the other. More failures than these, and nodes would leave it alone for half a minute
// again and again.
func moods(seed uint64) [][]string {
	unsteady := func(life uint64) []string {
		return []string{"--faults", fmt.Sprintf("fail=0.05,lost=0.05,torn=0.05,twice=0.1,seed=%d", seed+life)}
	}
	return [][]string{unsteady(0), {"--lies", "forget"}, unsteady(1), {"--lies", "corrupt,repeat"}}
}

// openVault starts a vault that does what it should.
func (r *Rig) openVault(ctx context.Context) (err error) {
	if r.vault, err = cluster.NewVault(r.config.Binary, filepath.Join(r.config.Dir, "vault"), r.network); err != nil {
		return err
	}
	r.config.Args = append(r.vault.Args(), r.config.Args...)
	return r.vault.Restart(ctx)
}

// upsetVault lets the vault fail and lie until stop is called.
func (r *Rig) upsetVault(ctx context.Context) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		all := moods(r.config.Seed)
		for life := 0; ; life++ {
			err := r.vault.Restart(ctx, all[life%len(all)]...)
			if err == nil {
				err = workload.Pause(ctx, vaultLife)
			}
			if ctx.Err() != nil { // it was told to end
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

// settleVault ends the moods of the vault. From then on it does what it should.
func (r *Rig) settleVault(ctx context.Context) error {
	if r.calm == nil {
		return nil
	}
	err := r.calm()
	r.calm = nil
	return errors.Join(err, r.vault.Restart(ctx))
}

// tidy removes damaged stores that nodes have moved aside, as an operator does who has looked at them: an erasure waits for that.
func (r *Rig) tidy() error {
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
	if r.calm != nil {
		_ = r.calm() // what it has to say is for Settle
	}
	return r.vault.Kill()
}

// Search looks for texts on the disks of all nodes, and for the ids of sessions in the vault: there all but the ids is sealed. It names the files that have them by the
// disk and the text. Nodes may have ids, in receipts.
func (r *Rig) Search(ctx context.Context, texts, sessions []string) (disks map[string]map[string][]string, err error) {
	disks = map[string]map[string][]string{}
	if disks["vault"], err = remains.Find(ctx, r.vault.DataDir(), sessions); err != nil {
		return nil, fmt.Errorf("disk of the vault: %w", err)
	}
	for session, files := range disks["vault"] { // what was on its way when the vault was killed goes after two days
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
