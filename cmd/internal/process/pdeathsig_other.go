//go:build !linux

package process

import "os/exec"

// KillWithParent does nothing here: a server outlives a client that is killed.
func KillWithParent(*exec.Cmd) {}
