// Package binarytable converts Excel workbooks to CSV, and Parquet files to JSON Lines. It works in memory, within
// [MaxBytes], and does not interpret columns.
package binarytable

import "fmt"

// MaxBytes bounds a file, its unpacked content, and the text that it becomes.
const MaxBytes = 128 << 20

// ErrTooLarge means that a file exceeds MaxBytes.
var ErrTooLarge = fmt.Errorf("has more than %d MiB when unpacked; split it, or save it as CSV or JSON Lines", MaxBytes>>20)

// explain is deferred. It names the format in an error, and turns a library's panic on a damaged file into one.
func explain(format string, err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("it is damaged: %v", cause)
	}
	if *err != nil {
		*err = fmt.Errorf("cannot be read as %s: %w", format, *err)
	}
}
