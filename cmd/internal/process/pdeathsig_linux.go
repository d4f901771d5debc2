package process

import (
	"os/exec"
	"syscall"
)

// KillWithParent makes the kernel kill the server when this process dies, however it dies.
func KillWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
