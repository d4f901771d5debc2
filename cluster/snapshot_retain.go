package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft cuts the log while it sends a snapshot, too, and sends the next one when the entries after the first are gone: a member that takes longer to get one than the log
// lasts would never catch up (consul#9609). So the leader keeps what such a member still needs, as far as the log may have so many bytes.

// owed is what a member was sent last: a snapshot that ends with an entry.
type owed struct {
	after uint64
	since time.Time
}

// owe notes that a member is sent a snapshot.
func (t *ackTransport) owe(id raft.ServerID, after uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owed[id] = owed{after: after, since: time.Now()}
}

// isOwed says whether a member is still being sent that, or what comes after it.
func (t *ackTransport) isOwed(id raft.ServerID, last uint64) bool {
	t.arrears(last) // which forgets those that are not any more
	t.mu.Lock()
	defer t.mu.Unlock()
	_, is := t.owed[id]
	return is
}

// arrears is how many entries before the last one members need that were sent a snapshot. One that has not been heard of for a minute is given up.
func (t *ackTransport) arrears(last uint64) (entries uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, o := range t.owed {
		a := t.acks[id]
		if time.Since(o.since) > mostSilence && time.Since(a.sentAt) > mostSilence {
			delete(t.owed, id)
			continue
		}
		if a.match >= o.after && last < a.match+minTrailingLogs { // it has caught up
			delete(t.owed, id)
			continue
		}
		if has := max(o.after, a.match); has < last {
			entries = max(entries, last-has)
		}
	}
	return entries
}
