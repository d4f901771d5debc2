package archival

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
)

// Rekey rewraps the data key of every archive with the newest archive key, so that older keys can be retired. The
// payloads are not rewritten. It reports progress periodically. If the keys have a method CheckCurrent, it must succeed:
// after a rekey with outdated keys, the operator would discard the only key that opens the archives.
func (a *Archiver) Rekey(ctx context.Context, report func(Progress) error) (p Progress, err error) {
	if keys, ok := a.config.Keys.(interface{ CheckCurrent() error }); ok {
		if err := keys.CheckCurrent(); err != nil {
			return p, refused("%v", err)
		}
	}
	err = a.forEachArchive(ctx, func(one Archived) error {
		if one.Gone != 0 || one.State.Step == deleting {
			return nil
		}
		ids := []string{one.State.VaultId}
		for _, old := range one.State.Older {
			ids = append(ids, old.VaultId)
		}
		for _, id := range ids {
			if id == "" {
				continue
			}
			if err := a.rewrap(ctx, id); err != nil {
				p.Failed++
				p.Session = one.State.SessionId
				p.Problem = err
				return report(p)
			}
			p.Archived++
			if p.Archived%maxRecords == 0 {
				if err := report(p); err != nil {
					return err
				}
			}
		}
		return ctx.Err()
	})
	p.Session, p.Problem = "", nil
	if err == nil {
		err = report(p)
	}
	return p, err
}

func (a *Archiver) rewrap(ctx context.Context, vaultID string) error {
	m, err := a.config.Vault.Stat(ctx, vaultID)
	if err != nil {
		return err
	}
	var next archive.Manifest
	if next, err = m.Rewrap(ctx, a.config.Keys); err == nil {
		err = a.config.Vault.SetManifest(ctx, vaultID, next)
	}
	if err == nil { // read it back: the operator discards the old key once Rekey succeeds
		m, err = a.config.Vault.Stat(ctx, vaultID)
	}
	if err == nil && m.KeyID != next.KeyID {
		err = errors.New("the vault still has the old manifest")
	}
	if err != nil {
		return fmt.Errorf("rewrap the key of archive %s: %w", vaultID, err)
	}
	return nil
}
