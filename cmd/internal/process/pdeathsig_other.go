//go:build !linux

package program

import "os/exec"

// bindServer does nothing here: a server outlives a client that is killed.
func bindServer(*exec.Cmd) {}
