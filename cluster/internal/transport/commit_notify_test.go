package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

// TestWhatRaftHearsEarlier feeds leader requests and commit points to a commitNotifier and checks its notifications.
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
		// before and after are the commit indexes notified before and after the request; 0 means no notification.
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
