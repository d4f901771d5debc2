//go:build !unix

package process

import "os/exec"

// NewGroup does nothing on this system.
func NewGroup(*exec.Cmd) {}
