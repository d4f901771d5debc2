//go:build !unix

package program

import "os/exec"

// apart does nothing here.
func apart(*exec.Cmd) {}
