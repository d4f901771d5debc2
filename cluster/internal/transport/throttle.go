package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A throttle admits one outgoing snapshot at a time and limits its rate, so that a follower far behind does not raise
// the latency of the others.
type throttle struct {
	// rate is in bytes per second.
	rate int64
	slot chan struct{}
	// ctx is cancelled when the node shuts down.
	ctx context.Context
	// isLeader reports whether this node is still the leader of the term.
	isLeader func(term uint64) bool
}

func newThrottle(ctx context.Context, rate int64, isLeader func(term uint64) bool) *throttle {
	return &throttle{rate: rate, slot: make(chan struct{}, 1), ctx: ctx, isLeader: isLeader}
}

// leadershipPoll is how often a sender that waits for the slot checks that it is still the leader.
const leadershipPoll = 100 * time.Millisecond

// acquire waits for the snapshot slot. The caller must call release.
func (t *throttle) acquire(term uint64) (release func(), err error) {
	tick := time.NewTicker(leadershipPoll)
	defer tick.Stop()
	for {
		select {
		case t.slot <- struct{}{}:
			return func() { <-t.slot }, nil
		case <-t.ctx.Done():
			return nil, t.ctx.Err()
		case <-tick.C:
			if err := t.check(term); err != nil {
				return nil, err
			}
		}
	}
}

func (t *throttle) check(term uint64) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	if !t.isLeader(term) {
		return fmt.Errorf("send snapshot: %w", raft.ErrNotLeader)
	}
	return nil
}

// InstallSnapshot sends a snapshot through the throttle. Heartbeats continue meanwhile on their own goroutine.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	t.recordSnapshot(id, request.LastLogIndex)
	release, err := t.throttle.acquire(request.Term)
	if err != nil {
		return err
	}
	once := sync.OnceFunc(release)
	defer once()
	// Release the slot once everything is sent: the follower may take long to install the snapshot.
	slow := &throttledReader{from: data, throttle: t.throttle, term: request.Term, onEOF: once}
	return t.NetworkTransport.InstallSnapshot(id, target, request, response, slow)
}

// A throttledReader reads at the throttle's rate, and fails once the node is no longer the leader.
type throttledReader struct {
	from     io.Reader
	throttle *throttle
	term     uint64
	// next is the earliest time for the next read.
	next time.Time
	// onEOF, if not nil, is called at the end of the data.
	onEOF func()
}

const (
	// snapshotChunk bounds one read, to keep the rate even.
	snapshotChunk = 256 << 10
	// maxBurst bounds how much idle time the reader makes up for, so that a stall is not followed by a burst.
	maxBurst = 20 * time.Millisecond
)

// Read waits as the rate requires, then reads one chunk.
func (r *throttledReader) Read(p []byte) (int, error) {
	if err := r.throttle.check(r.term); err != nil {
		return 0, err
	}
	if least := time.Now().Add(-maxBurst); r.next.Before(least) {
		r.next = least
	}
	if wait := time.Until(r.next); wait > time.Millisecond {
		select {
		case <-time.After(wait):
		case <-r.throttle.ctx.Done():
			return 0, r.throttle.ctx.Err()
		}
	}
	n, err := r.from.Read(p[:min(len(p), snapshotChunk)])
	r.next = r.next.Add(time.Duration(float64(n) / float64(r.throttle.rate) * float64(time.Second)))
	if errors.Is(err, io.EOF) && r.onEOF != nil {
		r.onEOF()
	}
	return n, err
}
