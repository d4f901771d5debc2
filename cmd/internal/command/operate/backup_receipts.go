package operate

// A backup from Monday still holds Ada, who was erased on Tuesday. This file finds the receipts of such erasures and
// applies them. Monday's backup cannot know of Tuesday, so a restore without receipts is refused only on a sign that some exist.

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// receiptOrigin says where a restore found a receipt, which decides how a mismatch is treated.
type receiptOrigin int

const (
	// besideBackup receipts were found where the backup is, or in the repository that it records.
	besideBackup receiptOrigin = iota
	// inNamedDirectory receipts are in a directory or bucket that --receipts names.
	inNamedDirectory
	// namedFile is a file that --receipts names. It must be valid.
	namedFile
)

// A foundReceipt is a receipt with a valid signature, by a key that is not yet known to be the backup's.
type foundReceipt struct {
	receipt.Receipt
	publicKey []byte
	source    string
	origin    receiptOrigin
}

// restoreReceipts collects the erasure receipts for a restore and applies them.
type restoreReceipts struct {
	p *cli.Program
	// named is what --receipts names.
	named []string
	found []foundReceipt
	// searched has the locations that were tried, and unreadable those of them that failed.
	searched, unreadable []string
	// used counts the erasures of the backup's cluster, and replay is what applying them did.
	used   int
	replay rpc.ErasureReplay
}

// findReceipts reads the receipts that --receipts names and those that are stored with the backup.
func findReceipts(ctx context.Context, p *cli.Program, r backups.Restore, named []string) (*restoreReceipts, error) {
	all := &restoreReceipts{p: p, named: named}
	for _, where := range named {
		all.searched = append(all.searched, locationOf(where))
		if err := all.read(ctx, where, namedFile); err != nil {
			return nil, fmt.Errorf("--receipts: %w", err)
		}
	}
	beside := []string{string(r.Folder)}
	if cli.InBucket(r.Full) {
		bucket, _ := splitBackup(r.Full)
		beside = append(beside, bucket)
	} else if r.Full != "" && r.Fetch == nil { // a pipe has no directory
		beside = append(beside, filepath.Dir(r.Full))
	}
	for _, where := range beside {
		if cli.InBucket(where) || cli.IsDirectory(where) {
			all.search(ctx, where)
		}
	}
	return all, nil
}

// locationOf returns one spelling for the names of a bucket or a path.
func locationOf(where string) string {
	if cli.InBucket(where) {
		return strings.TrimRight(where, "/")
	}
	return filepath.Clean(cli.LocalPath(where))
}

// searchRepository adds the receipts at the --backup-to of the backup's server, which may have had none.
func (rr *restoreReceipts) searchRepository(ctx context.Context, repository string) {
	if cli.InBucket(repository) || strings.HasPrefix(repository, "file://") {
		rr.search(ctx, repository)
	}
}

// search adds the receipts at a location that the operator has not named.
func (rr *restoreReceipts) search(ctx context.Context, where string) {
	if slices.Contains(rr.searched, locationOf(where)) {
		return
	}
	rr.searched = append(rr.searched, locationOf(where))
	if err := rr.read(ctx, where, besideBackup); err != nil {
		rr.unreadable = append(rr.unreadable, where)
		rr.warn("cannot look for erasure receipts in %s: %v", where, err)
	}
}

func (rr *restoreReceipts) warn(format string, args ...any) {
	fmt.Fprintln(rr.p.Stderr, render.Sanitize("warning: "+fmt.Sprintf(format, args...)))
}

// read adds the receipts in a file, a directory or a bucket.
func (rr *restoreReceipts) read(ctx context.Context, where string, origin receiptOrigin) error {
	if cli.InBucket(where) {
		return rr.readBucket(ctx, where, min(origin, inNamedDirectory))
	}
	where = cli.LocalPath(where)
	if !cli.IsDirectory(where) {
		text, err := rr.p.ReadInput(where)
		if err != nil {
			return err
		}
		return rr.add(where, text, origin)
	}
	entries, err := os.ReadDir(where)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := filepath.Join(where, e.Name())
		if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || !strings.EqualFold(filepath.Ext(name), ".json") {
			continue
		}
		text, err := rr.p.ReadInput(name)
		if err == nil {
			err = rr.add(name, text, min(origin, inNamedDirectory))
		}
		// Other JSON files may be stored with a backup.
		if err != nil && (origin != besideBackup || looksLikeReceipt(e.Name(), text)) {
			rr.warn("not applied: %v", err)
		}
	}
	return nil
}

func (rr *restoreReceipts) readBucket(ctx context.Context, where string, origin receiptOrigin) (err error) {
	d, err := depot.Open(where, config.S3Access())
	if err != nil {
		return err
	}
	defer cli.Closing(&err, d.Close)
	texts, err := d.Receipts(ctx)
	for _, text := range texts {
		if err := rr.add(where, text, origin); err != nil {
			rr.warn("not applied: %v", err)
		}
	}
	return err
}

func (rr *restoreReceipts) add(source string, text []byte, origin receiptOrigin) error {
	text, err := textfile.Decode(text)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	r, signed, err := receipt.Open(text)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	rr.found = append(rr.found, foundReceipt{r, signed.PublicKey, source, origin})
	return nil
}

// looksLikeReceipt reports whether the name or the content of a file suggests an erasure receipt.
func looksLikeReceipt(name string, text []byte) bool {
	return strings.HasPrefix(name, "erasure-") || bytes.Contains(text, []byte("ed25519_signature"))
}

// apply erases from the loaded backup the sessions of the receipts that its cluster signed.
func (rr *restoreReceipts) apply(ctx context.Context, rows *store.Store) (err error) {
	sys := rows.System()
	key, used := receipt.PublicKey(sys.Key[:]), map[string]bool{}
	var receipts []receipt.Receipt
	for _, r := range rr.found {
		foreign := !bytes.Equal(r.publicKey, key)
		switch {
		case foreign && r.origin == namedFile:
			return fmt.Errorf("--receipts: %s was signed by a different cluster than the one in the backup", r.source)
		case foreign && r.origin == inNamedDirectory:
			rr.warn("not applied: erasure %s in %s was signed by a different cluster", r.Erasure, r.source)
		case foreign:
		case r.origin != besideBackup || r.Began() < uint64(fsm.Revision(sys))+fsm.RevisionLeap/2:
			receipts, used[r.Erasure] = append(receipts, r.Receipt), true
		case !used[r.Erasure]:
			rr.warn("not applied: erasure %s in %s is from another restored copy of this cluster; to apply it, restore again with --receipts", r.Erasure, r.source)
		}
	}
	rr.used = len(used)
	if rr.replay, err = rpc.ReplayErasures(ctx, rows, receipts); err != nil {
		return fmt.Errorf("apply the erasure receipts: %w", err)
	}
	if rr.replay.Erasures == 0 {
		return nil
	}
	return rows.CompactAll(ctx) // the deleted rows are still in the tables that were just loaded
}

// checkNoneMissing refuses a restore that has applied no receipt, although some probably exist. An operator who names
// --receipts has said where they are.
func (rr *restoreReceipts) checkNoneMissing(rows *store.Store) error {
	if rr.used > 0 || len(rr.named) > 0 {
		return nil
	}
	snap := rows.Snapshot()
	defer snap.Close()
	erasures, err := snap.Erasures()
	var sign string
	switch {
	case err != nil:
		return err
	case len(rr.unreadable) > 0:
		sign = strings.Join(rr.unreadable, " and ") + " cannot be read"
	case len(erasures) > 0:
		sign = "this cluster has erased data before"
	default:
		return nil
	}
	return fmt.Errorf("found no erasure receipts, and %s: data that was erased after this backup would return. "+
		"Name the receipts with --receipts; if they are lost, or no one was erased since, pass --allow-missing-receipts", sign)
}

// report warns of erased data that the restored directory may hold.
func (rr *restoreReceipts) report() {
	for _, id := range rr.replay.Held {
		rr.warn("session %s stays: its erasure never finished, and it is under a legal hold", id)
	}
	switch {
	case rr.used > 0:
	case len(rr.named) > 0:
		rr.warn("--receipts: found no erasure receipts of this cluster in %s, so any session that was erased after this backup was taken "+
			"exists again. If there were such erasures, restore again with the location of their receipts.", strings.Join(rr.named, ", "))
	default:
		rr.warn("no erasure receipts were given or found, so any session that was erased after this backup was taken exists again. " +
			"If there were such erasures, restore again with --receipts FILE, DIR or URL. Only if this replaces the source " +
			"cluster, you can instead start it with that cluster's --backup-to: it applies the receipts there before it serves.")
	}
}
