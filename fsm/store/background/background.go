// Package background runs work that no request waits for at a low priority, on Linux.
//
// Go's scheduler has no priorities: an index step or a flush keeps a processor for as long as it runs, and requests queue
// for the others. The kernel has them, so such work gets a thread of its own. An unprivileged process cannot raise a
// priority again, so that thread ends with its goroutine, and never runs another.
//
// The state is that of the process, as GOMAXPROCS is. Until [Enable], everything runs at the normal priority.
package background

import (
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// extraProcessors is how many goroutines usually run in the background at once: an index step, and a flush or a compaction.
const extraProcessors = 2

var (
	// cores is GOMAXPROCS at the time of Enable, and 0 before.
	cores atomic.Int32
	idle  = idleMeter{read: readCPUTimes, onChange: setProcessors}
)

// Enable turns the low priority on, and reports whether it is on. The package then controls GOMAXPROCS, so Enable does
// nothing if the environment sets that. clock paces the measurements of idle time.
func Enable(clock func() time.Time) bool {
	if !canLowerPriority || os.Getenv("GOMAXPROCS") != "" {
		return false
	}
	idle.mu.Lock()
	defer idle.mu.Unlock()
	idle.clock = clock
	cores.CompareAndSwap(0, int32(runtime.GOMAXPROCS(0))) // #nosec G115 -- the runtime keeps it in an int32
	return true
}

// setProcessors adds processors while there is idle time, because a thread that the kernel has preempted keeps its own.
// On a busy machine they would only take CPU time from the index steps that readers wait for.
func setProcessors(isIdle bool) {
	n := Cores()
	if isIdle {
		n += extraProcessors
	}
	runtime.GOMAXPROCS(n)
}

// Cores returns the number of processors for requests. Limits use it in place of GOMAXPROCS.
func Cores() int {
	if n := cores.Load(); n > 0 {
		return int(n)
	}
	return runtime.GOMAXPROCS(0)
}

// Available reports whether work would now get the low priority. On a busy machine it would starve there, and does not.
func Available() bool { return cores.Load() > 0 && idle.isEnough() }

// Run calls f, at the low priority if that is available. A panic of f continues in the caller. Keep f short, because it
// keeps that priority when the machine becomes busy.
func Run(f func()) {
	if !Available() {
		f()
		return
	}
	var thread panics.Group
	thread.Go(func() {
		Enter()
		f()
	})
	thread.Wait()
}

// Enter gives the calling goroutine the low priority for the rest of its life, if that is available.
func Enter() {
	if Available() {
		runtime.LockOSThread()
		lowerPriority()
	}
}
