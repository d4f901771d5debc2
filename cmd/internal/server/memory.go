package server

import (
	"math"
	"os"
	"runtime/debug"
)

const (
	// gcPercent is the server's GOGC. The live heap is small apart from the cache, so collections would otherwise be
	// frequent and cost a fifth of the CPU. softMemoryLimit is its GOMEMLIMIT: the cache, the memtables, and 176 MiB
	// for requests and replies.
	gcPercent       = 300
	softMemoryLimit = 560 << 20
)

// tuneGC sets how much memory the runtime may trade for speed. GOGC and GOMEMLIMIT in the environment take precedence.
func tuneGC() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(softMemoryLimit)
	}
}
