//go:build !unix

package process

import "os/exec"

// NewGroup does nothing here.
func NewGroup(*exec.Cmd) {}
