//go:build unix

package server

import (
	"os"
	"os/signal"
	"syscall"
)

// notifySIGHUP returns a channel that receives each SIGHUP until release is called.
func notifySIGHUP() (signals <-chan os.Signal, release func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGHUP)
	return c, func() { signal.Stop(c) }
}
