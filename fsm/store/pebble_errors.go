package store

// This file tells corruption from the other errors of Pebble, and reports it.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// An engineDamage is corruption that one engine has found.
type engineDamage struct {
	error
	inService context.Context
}

func (d engineDamage) Unwrap() error { return d.error }

// IsOfReplacedState reports whether Options.OnError got an error about files that Install has replaced since.
func IsOfReplacedState(err error) bool {
	damage, ok := errors.AsType[engineDamage](err)
	return ok && damage.inService.Err() != nil
}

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
