package store

import (
	"context"
	"errors"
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
