//go:build unix

package process

import (
	"os/exec"
	"syscall"
)

// NewGroup puts the child in its own process group, so that ctrl-c reaches only the parent, which then stops it.
func NewGroup(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
}
