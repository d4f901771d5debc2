package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft keeps compacting the log while it sends a snapshot, and sends another snapshot if the entries after the first
// are gone. A follower whose transfer outlasts the retained log would never catch up (hashicorp/consul#9609). So the
// transport tracks what such followers still need, and the leader retains it within the log's byte limit.

// snapshotSent describes the latest snapshot that was sent to a follower.
type snapshotSent struct {
	lastIndex uint64
	at        time.Time
}

// recordSnapshot records that a follower is being sent a snapshot that ends at lastIndex.
func (t *Transport) recordSnapshot(id raft.ServerID, lastIndex uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.catchingUp[id] = snapshotSent{lastIndex: lastIndex, at: time.Now()}
}

// IsCatchingUp reports whether a follower is still receiving a snapshot or the entries after it. last is the leader's
// last index.
func (t *Transport) IsCatchingUp(id raft.ServerID, last uint64) bool {
	t.EntriesToRetain(last) // drops the followers that are done
	t.mu.Lock()
	defer t.mu.Unlock()
	_, is := t.catchingUp[id]
	return is
}

// EntriesToRetain returns how many entries, counted back from last, are needed by followers that were sent a snapshot.
// It gives up on a follower that has been silent for maxPeerSilence.
func (t *Transport) EntriesToRetain(last uint64) (entries uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, o := range t.catchingUp {
		a := t.acks[id]
		if time.Since(o.at) > maxPeerSilence && time.Since(a.SentAt) > maxPeerSilence {
			delete(t.catchingUp, id)
			continue
		}
		if a.Match >= o.lastIndex && last < a.Match+t.caughtUpLag { // caught up
			delete(t.catchingUp, id)
			continue
		}
		if has := max(o.lastIndex, a.Match); has < last {
			entries = max(entries, last-has)
		}
	}
	return entries
}
