//go:build !wasip1

package storefs

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// markerFS orders the directory changes of a MANIFEST rotation. Pebble creates the new MANIFEST, creates a marker file
// that names it, removes the previous marker, and only then syncs the directory. A file system may persist any subset
// of those changes in a crash: a marker without its MANIFEST, or no marker at all, and neither store opens. So markerFS
// syncs the directory before a marker is created or removed.
type markerFS struct{ vfs.FS }

// MarkerPrefix begins the name of every marker file (package vfs/atomicfs of Pebble).
const MarkerPrefix = "marker."

// WithMarkerSync returns base, with a directory sync before every change to a marker file.
func WithMarkerSync(base vfs.FS) vfs.FS { return markerFS{base} }

func (f markerFS) Unwrap() vfs.FS { return f.FS }

func (f markerFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.syncBeforeMarker(name); err != nil {
		return nil, err
	}
	return f.FS.Create(name, c)
}

func (f markerFS) Remove(name string) error {
	if err := f.syncBeforeMarker(name); err != nil {
		return err
	}
	return f.FS.Remove(name)
}

func (f markerFS) syncBeforeMarker(name string) error {
	if !strings.HasPrefix(f.PathBase(name), MarkerPrefix) {
		return nil
	}
	if err := SyncDir(f.FS, f.PathDir(name)); err != nil {
		return fmt.Errorf("sync the directory of %s: %w", name, err)
	}
	return nil
}

// SyncDir makes the changes to the entries of a directory durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
