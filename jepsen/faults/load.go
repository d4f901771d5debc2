package faults

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// Load runs against a cluster during faults, and verifies its data afterwards. workload.Load implements it.
type Load interface {
	// Start runs the load until stop is called. stop waits for the calls in flight and returns the failures so far.
	Start(ctx context.Context) (stop func() error)
	// Gap waits for the first acknowledged write that was sent after since, and returns the time from since to its reply.
	Gap(ctx context.Context, since time.Time) (time.Duration, error)
	// LongestGap returns the longest interval between acknowledged writes that overlaps the given period.
	LongestGap(from, to time.Time) time.Duration
	// Failed returns the failures so far.
	Failed() error
	// Verify reads the data of every node. The load must be stopped and the cluster healed.
	Verify(ctx context.Context) error
	Counts() workload.Counts
	// Furthest returns the most by which an event's timestamp was in the future on arrival.
	Furthest() time.Duration
	Close()
}
