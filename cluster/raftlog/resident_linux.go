package raftlog

import "syscall"

// releasePages removes a range of a shared file mapping from the process's resident set. The contents do not change.
func releasePages(address uintptr, bytes int64) error {
	if _, _, errno := syscall.Syscall(syscall.SYS_MADVISE, address, uintptr(bytes), syscall.MADV_DONTNEED); errno != 0 {
		return errno
	}
	return nil
}
