package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestAFollowerHearsOfCommitsAtOnce: the leader sends an idle follower the commit index only every Timing.Commit. Reads
// on the follower, and writes through it, must not wait for that.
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
