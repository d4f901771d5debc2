package main

import (
	"os/exec"
	"syscall"
)

// bind makes the kernel kill a server when this program dies.
func bind(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
