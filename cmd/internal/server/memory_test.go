package server

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

func TestTheGoLimitFollowsLiveMemoryUnlessTheEnvironmentSetsIt(t *testing.T) {
	const cacheBytes = 256 << 20
	plan := config.MemoryPlan{GoLimit: cacheBytes, MaxGoLimit: 1 << 40}
	t.Setenv("GOGC", "100")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	nextLimit := func() int64 {
		runtime.GC()
		time.Sleep(goLimitInterval)
		synctest.Wait()
		return debug.SetMemoryLimit(-1)
	}

	t.Setenv("GOMEMLIMIT", "off")
	synctest.Test(t, func(t *testing.T) {
		defer tuneGC(plan, hclog.NewNullLogger())()
		if got := nextLimit(); got != math.MaxInt64 {
			t.Errorf("GOMEMLIMIT=off became a limit of %d", got)
		}
	})

	t.Setenv("GOMEMLIMIT", "")
	synctest.Test(t, func(t *testing.T) {
		defer tuneGC(plan, hclog.NewNullLogger())()
		cache := make([]byte, cacheBytes)
		raised := nextLimit()
		runtime.KeepAlive(cache)
		if lowered := nextLimit(); raised < 2*cacheBytes || lowered >= raised {
			t.Errorf("the limit is %d with %d live bytes, and %d without them", raised, cacheBytes, lowered)
		}
	})
}

func TestTheWeightsOfTheLocalModelGetLittleHeadroom(t *testing.T) {
	const weights = 88 << 20
	for liveMiB, want := range map[config.Size]int{0: 300, 40: 300, 110: 100, 176: 150, 400: 250, 2000: 300} {
		if got := gcPercentFor(liveMiB<<20, weights); got != want {
			t.Errorf("with %d MiB live, GOGC is %d, want %d", int64(liveMiB), got, want)
		}
	}
}
