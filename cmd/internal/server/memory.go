package server

import (
	"math"
	"os"
	"runtime/debug"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// gcPercent is the server's GOGC. The live heap is small apart from the cache, so collections would otherwise be
// frequent and cost a fifth of the CPU.
const gcPercent = 300

// tuneGC sets how much memory the runtime may trade for speed. GOGC and GOMEMLIMIT in the environment take precedence.
func tuneGC(plan config.MemoryPlan, logger hclog.Logger) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if debug.SetMemoryLimit(-1) == math.MaxInt64 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(plan.GoLimit))
	}
	if plan.Total > 0 {
		goLimit := config.Size(debug.SetMemoryLimit(-1))
		logger.Info("sized for a memory limit", "memory", plan.Total.String(), "source", plan.Source,
			"store_cache", plan.Cache.String(), "go_memory_limit", goLimit.String())
	}
}
