//go:build !unix && !wasip1

package storefs

import "github.com/cockroachdb/pebble/v2/vfs"

// restrict does nothing: this platform has no Unix file modes.
func restrict(vfs.File) error { return nil }
