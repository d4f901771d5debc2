//go:build unix

package module

import "syscall"

// reserve maps address space, which the system backs with memory on first use.
func reserve(size int) ([]byte, error) {
	return syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
}

func release(b []byte) {
	// The only error is about bytes that were not mapped.
	_ = syscall.Munmap(b)
}
