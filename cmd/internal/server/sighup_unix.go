//go:build unix

package server

import (
	"os"
	"os/signal"
	"syscall"
)

// notifySIGHUP tells of each request to read files again.
func notifySIGHUP() (asked <-chan os.Signal, release func()) {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGHUP)
	return c, func() { signal.Stop(c) }
}
