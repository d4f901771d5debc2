package faultfs

import "errors"

// ErrNoFUSE is returned if this machine cannot mount the file system that power-loss tests need.
var ErrNoFUSE = errors.New("a disk that forgets needs Linux, root and /dev/fuse")
