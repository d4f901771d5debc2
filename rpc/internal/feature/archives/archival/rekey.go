package archival

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

// Rekey rewraps the data key of every archive with the newest archive key, so that older keys can be retired. The
// payloads are not rewritten. It reports progress periodically. It refuses outdated keys: after a rekey with them,
// the operator would discard the only key that opens the archives.
func (a *Archiver) Rekey(ctx context.Context, report func(Progress) error) (p Progress, err error) {
	if err := a.config.Keys.CheckCurrent(); err != nil {
		return p, refused("%v", err)
	}
	err = a.forEachPage(ctx, func(page []Archived) error {
		counts := make([]int, len(page))
		errs := make([]error, len(page))
		inParallel(ctx, len(page), workers, func(i int) { counts[i], errs[i] = a.rewrapAll(ctx, page[i]) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for i, one := range page {
			before := p.Archived
			p.Archived += counts[i]
			if errs[i] != nil {
				p.Failed++
				p.Session = one.State.SessionId
				p.Problem = errs[i]
			}
			if errs[i] != nil || p.Archived/maxRecords > before/maxRecords {
				if err := report(p); err != nil {
					return err
				}
			}
		}
		return nil
	})
	p.Session, p.Problem = "", nil
	if err == nil {
		err = report(p)
	}
	return p, err
}

// rewrapAll rewraps the archives of a session until one fails, and counts those that succeeded.
func (a *Archiver) rewrapAll(ctx context.Context, one Archived) (count int, _ error) {
	if one.Gone != 0 || one.State.Step == deleting {
		return 0, nil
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
			return count, err
		}
		count++
	}
	return count, nil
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
