package erasure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A searchingCluster stores only erasures, and takes none beyond its search.
type searchingCluster struct {
	Graph
	// outcome is the end of a search that includes the erasure "ada". Others succeed.
	outcome func(context.Context) error

	mu       sync.Mutex
	erasures []*logpb.Erasure
	version  uint64
	// isDead makes the leader's writes fail.
	isDead bool
	// searches has the erasures of each search, with their counts.
	searches []string
}

func newSearchingCluster(names ...string) *searchingCluster {
	c := &searchingCluster{}
	for _, name := range names {
		e := &logpb.Erasure{Name: name, Step: deleting}
		Draft{MaskedSubject: []byte(name)}.Store(e)
		c.erasures = append(c.erasures, e)
	}
	return c
}

func (c *searchingCluster) Now() State { return State{} }

func (c *searchingCluster) Version() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.version
}

func (c *searchingCluster) All() ([]*logpb.Erasure, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.erasures), nil
}

func (c *searchingCluster) Save(_ context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := slices.IndexFunc(c.erasures, func(other *logpb.Erasure) bool { return other.Name == e.Name })
	if c.isDead || c.erasures[at].Change != e.Change {
		return nil, errors.New("not saved")
	}
	c.version++
	c.erasures[at] = proto.CloneOf(e)
	c.erasures[at].Change++
	return c.erasures[at], nil
}

func (c *searchingCluster) Resolve(context.Context, *logpb.Erasure) (*logpb.Erasure, error) {
	return nil, errWaits
}

func (c *searchingCluster) Search(ctx context.Context, all []*logpb.Erasure) (drafts []Draft, _ error) {
	var counts []string
	for _, e := range all {
		d := DraftOf(e)
		counts = append(counts, fmt.Sprint(e.Name, d.SearchAttempts))
		d.Searched = true
		drafts = append(drafts, d)
	}
	c.mu.Lock()
	c.searches = append(c.searches, fmt.Sprint(counts))
	c.mu.Unlock()
	if all[0].Name != "ada" {
		return drafts, nil
	}
	return drafts, c.outcome(ctx)
}

// lead runs a worker for a minute, and then kills or stops it.
func (c *searchingCluster) lead(t *testing.T, dies bool) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	c.isDead = false
	running.Go(func() {
		(&Worker{Graph: c, Interval: time.Second, Now: time.Now, Logger: hclog.NewNullLogger()}).Run(ctx)
	})
	time.Sleep(time.Minute)
	c.mu.Lock()
	c.isDead = dies
	c.mu.Unlock()
	stop()
	running.Wait()
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestASearchThatKeepsEndingItsLeaderIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSearchingCluster("ada", "bob")
		c.outcome = hang
		for range 5 {
			c.lead(t, true)
		}
		if want := []string{"[ada1 bob1]", "[ada2]", "[ada3]", "[bob2]"}; !slices.Equal(c.searches, want) {
			t.Errorf("searches: got %v, want %v", c.searches, want)
		}
		ada, bob := DraftOf(c.erasures[0]), DraftOf(c.erasures[1])
		if ada.Phase() != Resolving || !ada.SearchSkipped || !receiptOf(c.erasures[0], State{}).SearchSkipped {
			t.Errorf("ada has not gone on without her search: %+v", ada)
		}
		if bob.Phase() != Resolving || bob.SearchSkipped || bob.SearchAttempts != 0 {
			t.Errorf("bob has not had his search: %+v", bob)
		}
	})
}

func TestASearchCountsOnlyIfItsLeaderDies(t *testing.T) {
	fail := func(context.Context) error { return errors.New("the disk is unreadable") }
	for name, tc := range map[string]struct {
		outcome func(context.Context) error
		problem string
	}{
		"a transfer or a shutdown": {hang, ""},
		"an error":                 {fail, "the disk is unreadable"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSearchingCluster("ada", "bob")
				c.outcome = tc.outcome
				for range 5 {
					c.lead(t, false)
				}
				if got := slices.Compact(slices.Clone(c.searches)); len(c.searches) < 5 || !slices.Equal(got, []string{"[ada1 bob1]"}) {
					t.Errorf("searches: got %v, want only first attempts", c.searches)
				}
				if e := c.erasures[0]; DraftOf(e).Phase() != Searching || DraftOf(e).SearchAttempts != 0 || e.Problem != tc.problem {
					t.Errorf("got %v", e)
				}
			})
		})
	}
}

func TestACountedSearchServesAllErasuresOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSearchingCluster("bob", "cleo")
		c.lead(t, true)
		if !slices.Equal(c.searches, []string{"[bob1 cleo1]"}) {
			t.Errorf("searches: got %v", c.searches)
		}
		for _, e := range c.erasures {
			if d := DraftOf(e); d.Phase() != Resolving || d.SearchAttempts != 0 {
				t.Errorf("%s: got %+v", e.Name, d)
			}
		}
	})
}
