package client_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// buildIndex makes a node decline the calls that signal another node. It counts the others, which would have waited.
func (n *fakeNode) buildIndex(waited *int) {
	n.refuse = func(string) error {
		if len(n.heard[len(n.heard)-1].Get("memory-graph-failover")) > 0 {
			return answer(codes.Unavailable, "INDEX_BUILDING", time.Second)
		}
		*waited++
		return nil
	}
}

func TestAReadWaitsForAnIndexOnlyIfNoOtherNodeAnswers(t *testing.T) {
	const rounds = 4
	for name, tc := range map[string]struct {
		other     func(n *fakeNode, waited *int)
		wantWaits int
	}{
		"ready":    {func(*fakeNode, *int) {}, 0},
		"building": {(*fakeNode).buildIndex, 2 * rounds},
		"down":     {func(n *fakeNode, _ *int) { n.kill() }, 2 * rounds},
		"failing": {func(n *fakeNode, _ *int) {
			n.refuse = func(string) error { return answer(codes.Unavailable, "STOPPING", 0) }
		}, 2 * rounds},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, "10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1")
				waited := 0
				f.nodes["10.0.0.1:1"].buildIndex(&waited)
				tc.other(f.nodes["10.0.0.2:1"], &waited)
				tc.other(f.nodes["10.0.0.3:1"], &waited)
				c := f.client(func(c *client.Config) { c.FailFast = true })
				for range rounds {
					began := time.Now()
					_, unaryErr := c.Graph().Query(t.Context(), &pb.QueryRequest{})
					stream, err := c.Graph().StreamQuery(t.Context(), &pb.QueryRequest{})
					if err == nil {
						_, err = stream.Recv()
					}
					if err := errors.Join(unaryErr, err); err != nil || time.Since(began) > time.Second/2 {
						t.Fatalf("after %v: %v, want answers without a retry delay", time.Since(began), err)
					}
				}
				if waited != tc.wantWaits {
					t.Errorf("%d reads waited for an index, want %d", waited, tc.wantWaits)
				}
			})
		})
	}
}

func TestWritesAndSingleAttemptsDoNotSignalAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, "10.0.0.1:1", "10.0.0.2:1")
		for _, n := range f.nodes {
			n.buildIndex(new(int))
		}
		c := f.client()
		ready(t, c)
		_, writeErr := create(t, c, time.Second)
		_, readErr := c.Graph().Query(t.Context(), &pb.QueryRequest{}, client.Once())
		if err := errors.Join(writeErr, readErr); err != nil {
			t.Fatal(err)
		}
		for name, n := range f.nodes {
			if calls, _ := n.told(); calls != 1 {
				t.Errorf("%s got %d calls, want 1", name, calls)
			}
		}
	})
}
