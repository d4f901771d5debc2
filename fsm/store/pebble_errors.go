//go:build !wasip1

package store

// This file tells corruption from the other errors of Pebble, and reports it.

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// kindOf wraps Pebble's corruption errors with ErrDamaged, and with the file name if it is known. Offsets in these
// errors exclude the file header.
func kindOf(err error) error {
	if err == nil || errors.Is(err, ErrDamaged) {
		return err
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return fmt.Errorf("file %s: %w: %w", info.Path, info.Details, ErrDamaged)
	}
	// Open's error for a truncated table has no type.
	if pebble.IsCorruptionError(err) || strings.Contains(err.Error(), "object size mismatch") {
		return fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	return err
}

// readError classifies the error of a read, and reports corruption before the read returns.
func (o *Options) readError(err error) error {
	err = kindOf(err)
	if errors.Is(err, ErrDamaged) {
		o.report(err)
	}
	return err
}
