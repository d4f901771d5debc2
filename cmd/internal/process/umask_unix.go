//go:build unix

package process

import "syscall"

// RestrictUmask makes what this process creates readable by its user alone, whatever a library asks for.
func RestrictUmask() { syscall.Umask(0o077) }
