//go:build !unix

package module

// reserve allocates the full size on the Go heap.
func reserve(size int) ([]byte, error) { return make([]byte, size), nil }

func release([]byte) {}
