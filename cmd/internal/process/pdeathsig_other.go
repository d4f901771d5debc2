//go:build !linux

package process

import "os/exec"

// KillWithParent does nothing on this system: the child outlives a parent that is killed.
func KillWithParent(*exec.Cmd) {}
