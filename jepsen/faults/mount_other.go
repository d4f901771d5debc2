//go:build !linux

package faults

import "os"

func smallDisk(string) (*os.File, error) { return nil, ErrNoMount }

func freeBytes(string) (int64, error) { return 0, ErrNoMount }
