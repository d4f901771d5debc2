package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

// TestRequestsHaveSoManyBytes checks the byte limit of a request, and that one entry always passes.
func TestRequestsHaveSoManyBytes(t *testing.T) {
	entries := func(sizes ...int) (all []*raft.Log) {
		for _, size := range sizes {
			all = append(all, &raft.Log{Data: make([]byte, size)})
		}
		return all
	}
	for _, c := range []struct {
		sizes []int
		want  int
	}{{nil, 0}, {[]int{1, 2, 3}, 3}, {[]int{5, 5, 1}, 2}, {[]int{20, 1}, 1}, {[]int{1, 20}, 1}} {
		if got := len(limitEntries(10, entries(c.sizes...))); got != c.want {
			t.Errorf("of %v: got %d entries, want %d", c.sizes, got, c.want)
		}
	}
}

// TestASlowLinkGetsSmallerRequests checks that the limit adapts: a request of the same size would fail forever.
func TestASlowLinkGetsSmallerRequests(t *testing.T) {
	tr := &Transport{appendLimits: map[raft.ServerID]int{}}
	for range 20 {
		tr.adjustAppendLimit("n2", false, false)
	}
	if got, other := tr.appendLimit("n2"), tr.appendLimit("n3"); got != minAppendBytes || other != maxAppendBytes {
		t.Errorf("after failures: got %d, and %d for another peer", got, other)
	}
	tr.adjustAppendLimit("n2", true, false)
	if got := tr.appendLimit("n2"); got != minAppendBytes {
		t.Errorf("after a success that took long: got %d", got)
	}
	for range 20 {
		tr.adjustAppendLimit("n2", true, true)
	}
	if got := tr.appendLimit("n2"); got != maxAppendBytes || len(tr.appendLimits) != 0 {
		t.Errorf("after successes: got %d", got)
	}
}
