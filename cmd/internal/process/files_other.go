//go:build !unix

package process

// OpenFileLimit returns 0: this system has no such limit.
func OpenFileLimit() int { return 0 }
