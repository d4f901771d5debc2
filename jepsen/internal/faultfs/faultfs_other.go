//go:build !linux

package faultfs

import "time"

// Disk is supported only on Linux.
type Disk struct{}

// Open returns ErrNoFUSE on this platform.
func Open(string) (*Disk, error) { return nil, ErrNoFUSE }

func (*Disk) Path() string             { return "" }
func (*Disk) Unsynced() int            { return 0 }
func (*Disk) Forget() (int, error)     { return 0, ErrNoFUSE }
func (*Disk) SyncSlowly(time.Duration) {}
func (*Disk) HangSyncs(bool)           {}
func (*Disk) FailSyncs(bool)           {}
func (*Disk) Hurt() int                { return 0 }
func (*Disk) Close() error             { return nil }
