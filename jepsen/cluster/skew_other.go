//go:build !linux || !amd64

package cluster

import (
	"os/exec"
	"time"
)

// clock is a placeholder: clocks cannot be set on this platform.
type clock struct{}

func startSkewed(*exec.Cmd, func() error) (*clock, error) { return nil, ErrNoSkew }

func (*clock) set(time.Duration) error { return ErrNoSkew }

func (*clock) close() error { return nil }
