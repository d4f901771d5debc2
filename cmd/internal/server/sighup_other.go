//go:build !unix

package server

import "os"

// notifySIGHUP tells of nothing: this system has no such signal.
func notifySIGHUP() (asked <-chan os.Signal, release func()) { return nil, func() {} }
