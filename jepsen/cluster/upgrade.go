package cluster

import (
	"context"
	"path/filepath"
)

// NextBinary builds the server of the release that comes after this one into dir: it knows one more feature level, and a command that
// this release does not know.
func NextBinary(ctx context.Context, dir string) (string, error) {
	return buildServer(ctx, filepath.Join(dir, "memory-graph-next"), "-tags=nextlevel")
}

// Use has the next start of the node run another server.
func (n *Node) Use(binary string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.options.Binary = binary
}
