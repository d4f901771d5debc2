package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft cuts the log while it sends a snapshot, too, and sends the next one when the entries after the first are gone: a member that takes longer to get one than the log
// lasts would never catch up (consul#9609). So the leader keeps what such a member still needs, as far as the log may have so many bytes.

// snapshotSent is what a member was sent last: a snapshot that ends with an entry.
type snapshotSent struct {
	lastIndex uint64
	at        time.Time
}

// recordSnapshot notes that a member is sent a snapshot.
func (t *Transport) recordSnapshot(id raft.ServerID, lastIndex uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.catchingUp[id] = snapshotSent{lastIndex: lastIndex, at: time.Now()}
}

// IsCatchingUp says whether a member is still being sent that, or what comes after it.
func (t *Transport) IsCatchingUp(id raft.ServerID, last uint64) bool {
	t.EntriesToRetain(last) // which forgets those that are not any more
	t.mu.Lock()
	defer t.mu.Unlock()
	_, is := t.catchingUp[id]
	return is
}

// EntriesToRetain is how many entries before the last one members need that were sent a snapshot. One that has not been heard of for a minute is given up.
func (t *Transport) EntriesToRetain(last uint64) (entries uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, o := range t.catchingUp {
		a := t.acks[id]
		if time.Since(o.at) > maxPeerSilence && time.Since(a.SentAt) > maxPeerSilence {
			delete(t.catchingUp, id)
			continue
		}
		if a.Match >= o.lastIndex && last < a.Match+minTrailingLogs { // it has caught up
			delete(t.catchingUp, id)
			continue
		}
		if has := max(o.lastIndex, a.Match); has < last {
			entries = max(entries, last-has)
		}
	}
	return entries
}
