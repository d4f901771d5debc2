// Package admission bounds what callers can make a server hold: connections, calls in flight, bytes of requests and
// replies, and store snapshots kept open for slow readers.
//
// A [Controller] holds the counters, which all protocols share. [Controller.Admit] gives each call a [Ticket]. For
// gRPC the package also enforces the limits below the interceptors, where gRPC has none of its own: when a call's
// headers arrive, in the codec, and on the connection.
//
// A call over one of these limits is refused at once. Writes whose work grows with their size also take turns, and wait
// for a bounded time while they are still encoded: see [Ticket.Schedule]. [HeavyWork] waits for memory. Refusals are plain
// Go errors: the package knows no status codes, metrics or handlers.
package admission

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Config sets the limits. Each field has the meaning of the field of rpc.Config with the same name.
type Config struct {
	MaxCalls, MaxSnapshots       int
	MaxBatches                   int
	RequestBudget, PartialBudget int64 // bytes
	RequestTimeout, StallTimeout time.Duration
	Logger                       hclog.Logger // nil for none

	// OnPartialClose is called for each connection closed because of its partial requests, and OnUnreadClose for each
	// closed because its peer does not read its replies. They may be nil and must not block.
	OnPartialClose, OnUnreadClose func()
}

// A Controller enforces the limits of one server. It is safe for concurrent use.
type Controller struct {
	cfg    Config
	budget *budget
	conns  *connTracker
	// Small writes have their own queue, so that they never wait for a batch to end.
	batches, smallWrites *workQueue
	// processors limits how many of the batches that have a turn compute at once.
	processors *workQueue
	heavy      *HeavyWork
	// calls counts the admitted calls, and snapshots those of them that hold a store snapshot while they send.
	calls, snapshots atomic.Int64
	// unaryCalls counts the admitted calls without the streams, which mostly wait.
	unaryCalls atomic.Int64
	// lastUnreadScan is when closeUnread last scanned the connections, in Unix nanoseconds.
	lastUnreadScan atomic.Int64
}

// New returns a controller with nothing admitted.
func New(cfg Config) *Controller {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	c := &Controller{cfg: cfg, batches: newWorkQueue(cfg), smallWrites: newWorkQueue(cfg), processors: newProcessorQueue()}
	c.budget = &budget{limit: cfg.RequestBudget, onFull: c.closeUnread}
	c.heavy = newHeavyWork(c.budget)
	c.conns = newConnTracker(cfg.PartialBudget, func(peer net.Addr, bytes int64) {
		notify(cfg.OnPartialClose)
		cfg.Logger.Warn("closed a connection: partial requests exceed their memory budget", "peer", peer, "bytes", bytes)
	})
	c.conns.onUnreadClose = func(peer net.Addr) {
		notify(cfg.OnUnreadClose)
		cfg.Logger.Warn("closed a connection: the peer does not read its replies and the memory budget is full", "peer", peer)
	}
	return c
}

func notify(f func()) {
	if f != nil {
		f()
	}
}

// Usage is how much of each limit is in use.
type Usage struct {
	Calls, Snapshots int64
	// Bytes is the reserved part of Config.RequestBudget.
	Bytes int64
}

// Usage returns the current usage.
func (c *Controller) Usage() Usage {
	return Usage{Calls: c.calls.Load(), Snapshots: c.snapshots.Load(), Bytes: c.budget.reserved.Load()}
}

// closeUnread closes the connections that have left a large reply unread for the stall timeout. It runs when another
// reply does not fit the budget, and is rate-limited because a more frequent scan would find nothing new.
func (c *Controller) closeUnread() {
	now := time.Now()
	last := c.lastUnreadScan.Load()
	if now.UnixNano()-last < int64(c.cfg.StallTimeout/checksPerTimeout) || !c.lastUnreadScan.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	c.conns.closeUnread(now.Add(-c.cfg.StallTimeout))
}
