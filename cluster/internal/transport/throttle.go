package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A throttle lets one snapshot at a time through, at a rate: a follower that is far behind must not cost the others their latency.
type throttle struct {
	// rate is in bytes a second.
	rate int64
	slot chan struct{}
	// ctx ends with the node.
	ctx context.Context
	// isLeader says whether sending makes sense still.
	isLeader func(term uint64) bool
}

func newThrottle(ctx context.Context, rate int64, isLeader func(term uint64) bool) *throttle {
	if rate == 0 {
		rate = DefaultSnapshotRate
	}
	return &throttle{rate: rate, slot: make(chan struct{}, 1), ctx: ctx, isLeader: isLeader}
}

// leadershipPoll is how often who waits for a turn looks whether it still leads.
const leadershipPoll = 100 * time.Millisecond

// acquire waits for the turn of one snapshot; leave gives it back.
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

// InstallSnapshot sends a snapshot, in its turn and not too fast. Heartbeats go on meanwhile; they have a goroutine of their own.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	t.recordSnapshot(id, request.LastLogIndex)
	release, err := t.throttle.acquire(request.Term)
	if err != nil {
		return err
	}
	once := sync.OnceFunc(release)
	defer once()
	// The follower may take its time to install it: the next one's turn begins when all is sent.
	slow := &throttledReader{from: data, throttle: t.throttle, term: request.Term, onEOF: once}
	return t.NetworkTransport.InstallSnapshot(id, target, request, response, slow)
}

// throttledReader reads no faster than its throttle allows, and ends when its node no longer leads.
type throttledReader struct {
	from     io.Reader
	throttle *throttle
	term     uint64
	// next is when the next part may be read.
	next time.Time
	// onEOF is called when all was read; it may be nil.
	onEOF func()
}

const (
	// snapshotChunk bounds one read, so that the rate is even.
	snapshotChunk = 256 << 10
	// maxBurst is how much of the time is made up for that went by without a read: what stood still must not come all at once.
	maxBurst = 20 * time.Millisecond
)

// Read reads a part when its time has come.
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
