//go:build !unix

package server

import "os"

// notifySIGHUP returns a channel that never delivers: this system has no SIGHUP.
func notifySIGHUP() (signals <-chan os.Signal, release func()) { return nil, func() {} }
