package cluster

import (
	"context"
	"errors"
	"testing"
)

type untriedSeeds struct{ error }

func (untriedSeeds) Untried() bool { return true }

type foreignSeed struct{ error }

func (foreignSeed) OtherCluster() bool { return true }

func TestJoinCheck(t *testing.T) {
	down := errors.New("connection refused")
	untried, foreign := untriedSeeds{errors.New("untried")}, foreignSeed{errors.New("another cluster")}
	type step struct {
		members  int
		unjoined error
		want     error
	}
	for name, steps := range map[string][]step{
		"the others are down":     {{1, untried, Interrupted}, {1, down, nil}, {1, nil, nil}},
		"another cluster answers": {{1, foreign, ClusterMismatch}, {1, down, ClusterMismatch}, {1, nil, ClusterMismatch}, {2, nil, nil}},
		"it answers later":        {{1, down, nil}, {1, foreign, ClusterMismatch}},
		"the cluster has grown":   {{2, untried, nil}, {2, foreign, nil}, {1, foreign, nil}},
	} {
		var c joinCheck
		c.begin()
		for i, s := range steps {
			_ = c.update(s.members, s.unjoined)
			ctx, cancel := context.WithCancel(timeout(t))
			if s.want == Interrupted { // the write must still be waiting
				cancel()
				select {
				case <-c.pending:
					t.Errorf("%s, step %d: writes are released", name, i)
				default:
				}
			}
			if err := c.wait(ctx, nil); !errors.Is(err, s.want) {
				t.Errorf("%s, step %d: got %v, want %v", name, i, err, s.want)
			}
			cancel()
		}
	}
	var unused joinCheck
	if err := errors.Join(unused.update(1, foreign), unused.wait(t.Context(), nil)); err != nil {
		t.Errorf("a node that was not restored: %v", err)
	}
	if err := unused.foreignCluster(); !errors.Is(err, foreign) {
		t.Errorf("got %v, want the foreign cluster", err)
	}
	if err := errors.Join(unused.update(1, down), unused.foreignCluster()); err != nil {
		t.Errorf("after the foreign cluster has stopped: %v", err)
	}
}
