//go:build !linux

package cluster

// NewNamespaces is supported only on Linux.
func NewNamespaces(int) (Network, error) { return nil, ErrNoNamespaces }
