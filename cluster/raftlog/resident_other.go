//go:build !linux && !wasip1

package raftlog

// releasePages does nothing: the system takes back clean file pages when it needs them.
func releasePages(uintptr, int64) error { return nil }
