package cluster

import (
	"context"
	"path/filepath"
)

// NextBinary builds a simulated next release into dir. It supports one more feature level, and a command that this
// release does not know.
func NextBinary(ctx context.Context, dir string) (string, error) {
	return buildServer(ctx, filepath.Join(dir, "memory-graph-next"), "-tags=nextlevel")
}

// Use sets the binary that the node runs from its next start on.
func (n *Node) Use(binary string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.options.Binary = binary
}
