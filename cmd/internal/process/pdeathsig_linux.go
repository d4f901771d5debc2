package process

import (
	"os/exec"
	"syscall"
)

// KillWithParent makes the kernel kill the child when this process exits for any reason.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
