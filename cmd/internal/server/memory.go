package server

import (
	"context"
	"math"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

const (
	// gcPercent is the server's GOGC. The live heap is small apart from the cache, so collections would otherwise be
	// frequent and cost a fifth of the CPU.
	gcPercent = 300
	// With the local embedding model, GOGC falls in steps of gcPercentStep, down to minGCPercent.
	gcPercentStep = 50
	minGCPercent  = 100
	// goLimitInterval is how often the Go memory limit is adjusted to the live memory.
	goLimitInterval = time.Second
)

// tuneGC sets how much memory the runtime may trade for speed, and adjusts that until stop is called. GOGC and GOMEMLIMIT
// in the environment take precedence.
func tuneGC(plan config.MemoryPlan, logger hclog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var adjusting sync.WaitGroup
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
		if plan.Weights > 0 {
			adjusting.Go(func() { adjustGCPercent(ctx, plan.Weights) })
		}
	}
	if debug.SetMemoryLimit(-1) == math.MaxInt64 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(plan.GoLimit))
		adjusting.Go(func() { adjustGoLimit(ctx, plan) })
	}
	if plan.Total > 0 {
		goLimit := config.Size(debug.SetMemoryLimit(-1))
		logger.Info("sized for a memory limit", "memory", plan.Total.String(), "source", plan.Source,
			"store_cache", plan.Cache.String(), "go_memory_limit", goLimit.String())
	}
	return func() {
		cancel()
		adjusting.Wait()
	}
}

// adjustGoLimit makes the Go memory limit follow the live memory until ctx ends.
func adjustGoLimit(ctx context.Context, plan config.MemoryPlan) {
	followLiveMemory(ctx, plan.GoLimit, plan.GoLimitFor, func(limit config.Size) { debug.SetMemoryLimit(int64(limit)) })
}

// adjustGCPercent makes GOGC follow the live memory until ctx ends.
func adjustGCPercent(ctx context.Context, weights config.Size) {
	percentFor := func(live config.Size) int { return gcPercentFor(live, weights) }
	followLiveMemory(ctx, gcPercent, percentFor, func(percent int) { debug.SetGCPercent(percent) })
}

// gcPercentFor returns a GOGC that gives a model's weights little headroom. They cost the collector no time, but would
// otherwise let garbage take three times their size.
func gcPercentFor(live, weights config.Size) int {
	if live <= weights { // the model is not loaded
		return gcPercent
	}
	percent := int(gcPercent * (live - weights) / live)
	return max((percent+gcPercentStep/2)/gcPercentStep*gcPercentStep, minGCPercent)
}

// followLiveMemory derives a setting of the runtime from the live memory, and sets it whenever it changes.
func followLiveMemory[T comparable](ctx context.Context, current T, derive func(live config.Size) T, set func(T)) {
	ticker := time.NewTicker(goLimitInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if next := derive(liveMemory()); next != current { // setting it stops the world
			set(next)
			current = next
		}
	}
}

// liveMemory returns the heap that survived the last collection, plus the goroutines' stacks.
func liveMemory() config.Size {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return config.Size(samples[0].Value.Uint64() + samples[1].Value.Uint64()) // #nosec G115 -- far below 2^63
}
