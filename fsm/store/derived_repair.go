//go:build !wasip1

package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// DropCorruptDerived removes all derived rows from a closed store if some of their tables are corrupt and no other file
// is. It reports whether it did. Their consumers then rebuild them from the nodes. The caller must hold the lock of the
// data directory.
func DropCorruptDerived(dir string, o Options) (dropped bool, err error) {
	set, err := listTables(dir, o)
	if err != nil || !set.onlyDerivedCorrupt() {
		return false, nil // opening or verifying the store reports what else is wrong
	}
	db, err := (&manifestFS{FS: set.fs}).open(set.dir, pebbleOptions{})
	if err != nil {
		return false, fmt.Errorf("drop the derived rows: %w", err)
	}
	// Excise removes whole tables in one edit of the MANIFEST, and does not read them.
	err = db.Excise(context.Background(), pebble.KeyRange{Start: []byte{spaceDerived}, End: []byte{spaceDerived + 1}})
	if err := errors.Join(err, db.Close()); err != nil {
		return false, fmt.Errorf("drop the derived rows: %w", kindOf(err))
	}
	return true, nil
}

func (s *tableSet) onlyDerivedCorrupt() bool {
	found := false
	for _, t := range s.tables {
		err := verifyFile(s.fs, s.path(t), nil)
		switch {
		case isDerivedTable(t):
			found = found || errors.Is(err, ErrDamaged)
		case err != nil:
			return false
		case t.Largest.UserKey[0] >= spaceDerived: // Excise would leave a virtual table, which Purge does not rewrite
			return false
		}
	}
	return found
}
