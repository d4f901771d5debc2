//go:build unix

package process

import (
	"os/exec"
	"syscall"
)

// NewGroup keeps what is typed at the terminal from a process: whoever started it stops it.
func NewGroup(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
}
