// Package storefs has the file systems between Pebble and the disk. They add a header to every file, encrypt it, report
// disk faults, and order the directory changes of a MANIFEST rotation.
//
// It knows nothing of keys or rows. For wasip1, which has no Pebble, it has only its errors.
package storefs

import "errors"

// Package store exports these errors under the same names.
var (
	ErrDamaged = errors.New("store is corrupt")
	ErrVersion = errors.New("written by a newer version")
)
