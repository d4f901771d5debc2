package erasure

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

const purgeTime = time.Minute

// A slowCluster stores no data: its deletions and purges only take time.
type slowCluster struct {
	Graph
	start    time.Time
	requests []timedRequest
	erasures map[string]*logpb.Erasure
	index    uint64
	purges   map[string][]timedPurge
}

// A timedRequest says when an erasure is requested, and when its sessions are gone.
type timedRequest struct{ at, gone time.Duration }

type timedPurge struct {
	index uint64
	ends  time.Time
}

func (c *slowCluster) Version() uint64 {
	for i, r := range c.requests {
		if name := fmt.Sprint(i); c.erasures[name] == nil && time.Since(c.start) >= r.at {
			c.erasures[name] = &logpb.Erasure{Name: name, Step: deleting, BeganAt: uint64(i)}
			Draft{Resolved: true}.Store(c.erasures[name])
			c.index++
		}
	}
	return c.index
}

func (c *slowCluster) All() ([]*logpb.Erasure, error) {
	return slices.Collect(maps.Values(c.erasures)), nil
}

func (c *slowCluster) Save(_ context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	c.erasures[e.Name] = e
	c.index++
	return e, nil
}

func (c *slowCluster) Gone(_ context.Context, e *logpb.Erasure) (bool, error) {
	return time.Since(c.start) >= c.requests[e.BeganAt].gone, nil
}

func (c *slowCluster) DeleteLive(context.Context, *logpb.Erasure) (bool, error) { return true, nil }
func (c *slowCluster) CorrectDraft(context.Context, *logpb.Erasure) error       { return nil }
func (c *slowCluster) EraseTraces(context.Context, *logpb.Erasure) error        { return nil }
func (c *slowCluster) Now() State                                               { return State{Index: c.index} }
func (c *slowCluster) Pad(context.Context, uint64) error                        { return nil }

func (c *slowCluster) Members() ([]Member, error) {
	return []Member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}, nil
}

func (c *slowCluster) Purge(_ context.Context, m Member, index uint64) (bool, error) {
	for _, p := range c.purges[m.ID] {
		if time.Now().Before(p.ends) {
			return false, nil
		}
		if p.index >= index {
			return true, nil
		}
	}
	c.purges[m.ID] = append(c.purges[m.ID], timedPurge{index, time.Now().Add(purgeTime)})
	return false, nil
}

func runRequests(t *testing.T, limit time.Duration, requests ...timedRequest) *slowCluster {
	c := &slowCluster{requests: requests, erasures: map[string]*logpb.Erasure{}, purges: map[string][]timedPurge{}}
	synctest.Test(t, func(t *testing.T) {
		c.start = time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		w := &Worker{Graph: c, Members: c, Interval: time.Second, Now: time.Now, Logger: hclog.NewNullLogger()}
		w.Run(ctx)
	})
	return c
}

func TestErasuresShareThePurgesThatHaveNotBegun(t *testing.T) {
	for name, test := range map[string]struct {
		second timedRequest
		want   []int
	}{
		"still deleting":         {timedRequest{gone: 3 * time.Second}, []int{1, 1, 1}},
		"during the first purge": {timedRequest{at: purgeTime / 2}, []int{2, 1, 1}},
	} {
		c := runRequests(t, 5*purgeTime, timedRequest{}, test.second)
		if got := []int{len(c.purges["n1"]), len(c.purges["n2"]), len(c.purges["n3"])}; !slices.Equal(got, test.want) {
			t.Errorf("%s: purges by member = %v, want %v", name, got, test.want)
		}
		for _, e := range c.erasures {
			if e.Step != done {
				t.Errorf("%s: erasure %s is at %v", name, e.Name, e.Step)
			}
		}
	}
}

func TestLaterErasuresDoNotBlockTheFirst(t *testing.T) {
	var stream []timedRequest
	for at := time.Duration(0); at < 4*purgeTime; at += 2 * time.Second {
		stream = append(stream, timedRequest{at, at + time.Second})
	}
	for name, requests := range map[string][]timedRequest{"a stream": stream, "a long deletion": {{}, {gone: time.Hour}}} {
		if first := runRequests(t, 4*purgeTime, requests...).erasures["0"]; first.Step != done {
			t.Errorf("%s: the first erasure is at %v", name, first.Step)
		}
	}
}
