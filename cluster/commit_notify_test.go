package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestAFollowerHearsOfCommitsAtOnce: the leader tells an idle follower of commits only every now and then. Reads there, and writes through it, do
// not wait for that.
func TestAFollowerHearsOfCommitsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(_ int, config *Config) { config.Timing.Commit = 5 * time.Second })
		leader, at := c.leader()
		follower := c.nodes[c.followers(at)[0]]
		quick := func(what string, began time.Time) {
			t.Helper()
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("%s took %v", what, took)
			}
		}
		for i := range 10 {
			propose(t, leader, repeatable(t, 2*i))
			began := time.Now()
			ready(t, follower)
			quick("read", began)
			wantSessions(t, follower, 2*i+1)
			began = time.Now()
			propose(t, follower, repeatable(t, 2*i+1))
			quick("write", began)
		}
		c.ready()
		c.agree()
	})
}

// TestWhatRaftHearsEarlier hands requests of leaders to a hastener, with what else the node knows, and looks at what Raft would be told.
func TestWhatRaftHearsEarlier(t *testing.T) {
	entries := func(term uint64, indexes ...uint64) (all []*raft.Log) {
		for _, i := range indexes {
			all = append(all, &raft.Log{Index: i, Term: term})
		}
		return all
	}
	request := func(term, previous, committed uint64, entries []*raft.Log) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: previous, PrevLogTerm: 2, LeaderCommitIndex: committed, Entries: entries}
	}
	var h commitNotifier
	for _, step := range []struct {
		name    string
		request *raft.AppendEntriesRequest
		known   CommitPoint
		// before and after are the commit indexes that Raft hears before the request and after it, 0 for none.
		before, after uint64
	}{
		{"nothing known", nil, CommitPoint{}, 0, 0},
		{"known before any leader", nil, CommitPoint{3, 9}, 0, 0},
		{"what the request will tell", request(3, 10, 10, nil), CommitPoint{3, 9}, 0, 0},
		{"a commit before new entries", request(3, 11, 11, entries(3, 12)), CommitPoint{3, 9}, 11, 0},
		{"one that the leader has told elsewhere", nil, CommitPoint{3, 12}, 0, 12},
		{"the same again", nil, CommitPoint{3, 12}, 0, 0},
		{"further than the entries that came", request(3, 12, 12, entries(3, 13, 14)), CommitPoint{3, 20}, 0, 14},
		{"of a later term than the leader's, whose entries may be others", request(3, 14, 14, entries(3, 15, 16)), CommitPoint{4, 20}, 0, 0},
		{"the later leader", request(4, 14, 14, entries(4, 15)), CommitPoint{4, 20}, 0, 15},
		{"the former leader", request(3, 16, 16, entries(3, 17)), CommitPoint{4, 20}, 0, 0},
	} {
		t.Run(step.name, func(t *testing.T) {
			check := func(when string, got *raft.AppendEntriesRequest, want uint64) {
				t.Helper()
				switch {
				case got == nil && want == 0:
				case got == nil || got.LeaderCommitIndex != want:
					t.Errorf("%s: got %+v, want commit index %d", when, got, want)
				case len(got.Entries) > 0 || got.PrevLogEntry < want:
					t.Errorf("%s: got %+v, which does not prove what it says", when, got)
				}
			}
			if step.request != nil {
				check("before", h.beforeRequest(step.request, step.known), step.before)
			}
			check("after", h.pending(step.known), step.after)
		})
	}
}
