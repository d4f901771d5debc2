//go:build unix

package process

import (
	"math"
	"syscall"
)

// OpenFileLimit returns how many file descriptors this process may have open, or 0 if that is unknown. The Go runtime
// has already raised the soft limit to the hard one.
func OpenFileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
