package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// slice is the length of each measurement of writes while a follower joins.
const slice = "4s"

// newFollower fills a single node, and measures its writes before and while an empty node joins. Three nodes would fill
// three times as slowly on one machine, and take CPU time from the two under test.
func newFollower(s *session, t *trio, count int64) (string, verdict, error) {
	filled, err := s.on(t, toLeader, "fill", "--preload", strconv.FormatInt(count, 10))
	if err != nil {
		return "", no, err
	}
	write := func() (result, error) {
		return s.on(t, toLeader, "write", "--clients", "64", "--rate", joinRate, "--warm-up", "0s", "--duration", slice)
	}
	const looks = 4
	var quiet, busy []float64
	for i := range looks + 1 {
		r, err := write()
		if err != nil {
			return "", no, err
		}
		if i > 0 { // the first one warms up
			quiet = append(quiet, r.Latency.P99)
		}
	}
	joined, err := t.joinLate(s.ctx)
	if err != nil {
		return "", no, err
	}
	var took time.Duration
	for took == 0 {
		r, err := write()
		if err != nil {
			return "", no, err
		}
		busy = append(busy, r.Latency.P99)
		select {
		case j := <-joined:
			if j.err != nil {
				return "", no, j.err
			}
			took = j.took
		default:
		}
	}
	times := median(busy) / median(quiet)
	return fmt.Sprintf("a voter after %.1f s; p99 of the leader's writes meanwhile %.2f × (median of %d × %s: %s ms, worst %s; quiet %s, worst %s); filled at %s nodes/s",
		took.Seconds(), times, len(busy), slice, short(median(busy)), short(slices.Max(busy)), short(median(quiet)), short(slices.Max(quiet)),
		whole(filled.PerSecond)), judge(took < joinedWithin && times < joinedP99), nil
}

// A joining is how long a node took to become a voter, or why it did not.
type joining struct {
	took time.Duration
	err  error
}

// joinLate starts one more node and reports when it is a voter that has caught up.
func (t *trio) joinLate(ctx context.Context) (<-chan joining, error) {
	gossip, err := ports(1)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	n := &node{name: "n" + strconv.Itoa(len(t.nodes)+1), yields: true}
	ready, err := t.join(n, gossip[0])
	if err != nil {
		return nil, err
	}
	done := make(chan joining, 1)
	go func() {
		var j joining
		// No timeout: it may have much to fetch before it serves.
		if n.address, j.err = await(ctx, ready, "the new node", nil); j.err == nil {
			j.err = t.promoted(ctx, n.name)
		}
		j.took = time.Since(start)
		done <- j
	}()
	return done, nil
}

// promoted waits until a node votes.
func (t *trio) promoted(ctx context.Context, name string) error {
	const most = 30 * time.Minute
	for end := time.Now().Add(most); time.Now().Before(end) && ctx.Err() == nil; pause(ctx, lookAgain) {
		s, err := t.status(ctx, t.leader)
		if err != nil {
			continue
		}
		if m, known := s.member(name); known && m.Role == "voter" {
			return nil
		}
	}
	return errors.Join(ctx.Err(), fmt.Errorf("%s is no voter after %v", name, most))
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return s[len(s)/2]
}
