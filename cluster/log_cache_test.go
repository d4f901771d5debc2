package cluster

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// countedReads counts the reads that miss the log cache.
type countedReads struct {
	raft.LogStore
	reads *atomic.Int64
}

func (l countedReads) GetLog(index uint64, log *raft.Log) error {
	l.reads.Add(1)
	return l.LogStore.GetLog(index, log)
}

func TestAFollowerCatchesUpFromBeyondTheLogCache(t *testing.T) {
	const entries = 200
	for name, cacheBytes := range map[string]int{"a few entries fit": 2 << 10, "no entry fits": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var hold [3]atomic.Pointer[chan struct{}]
				var reads [3]atomic.Int64
				c := newTrio(t, 3, func(i int, config *Config) {
					config.LogCacheBytes = cacheBytes
					config.AppendEntries = 2 // as with --memory 256MiB
					config.wrapLogs = func(l raft.LogStore) raft.LogStore { return countedReads{slowLogs{l, &hold[i]}, &reads[i]} }
				})
				leader, at := c.leader()
				blocked := make(chan struct{})
				hold[c.followers(at)[0]].Store(&blocked)
				for i := range entries {
					propose(t, leader, repeatable(t, i))
				}
				synctest.Wait()
				reads[at].Store(0)

				close(blocked)
				c.agree()
				if got := reads[at].Load(); got < entries/2 || got > 3*entries {
					t.Errorf("the leader read its log store %d times to send %d entries", got, entries)
				}
			})
		})
	}
}
