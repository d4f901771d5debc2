//go:build unix

package process

import "syscall"

// RestrictUmask makes every file that this process creates private to its user, whatever mode a library asks for.
func RestrictUmask() { syscall.Umask(0o077) }
