package jepsen_test

import (
	"os"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/conformance"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/httpclient"
)

// TestConformance runs the whole table against a durable server and against one that keeps nothing on disk.
func TestConformance(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, inMemory := range map[string]bool{"durable": false, "in-memory": true} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && inMemory {
				t.Skip("slow: make test-long runs it")
			}
			t.Parallel()
			target := conformance.Start(t, binary, inMemory)
			if testing.Short() {
				target.Except = map[string]string{
					"hostile_fields_get_a_precise_answer_and_change_nothing": "slow: make test-long runs it",
				}
			}
			conformance.Run(t, target)
		})
	}
	t.Run("every call has a case", func(t *testing.T) {
		t.Parallel()
		target := conformance.Start(t, binary, true)
		for _, call := range conformance.Uncovered(t, target) {
			t.Errorf("no case covers %s: add one to the table of jepsen/internal/conformance", call)
		}
		for _, call := range conformance.Invented(t, target) {
			t.Errorf("cases cover %s, which the server does not offer", call)
		}
	})
}

// TestHTTPConforms runs the table over HTTP/JSON. The short form leaves out the cases that need a server of their own.
func TestHTTPConforms(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	target := conformance.Start(t, binary, testing.Short())
	target.Brief = testing.Short()
	if target.HTTP, err = httpclient.New(target.Addresses[0]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		target.HTTP.Close()
		overHTTP, overGRPC := target.HTTP.OverHTTP.Load(), target.HTTP.OverGRPC.Load()
		t.Logf("%d calls over HTTP; %d had no HTTP form", overHTTP, overGRPC)
		if overGRPC > overHTTP/10 && overHTTP > 1000 { // a few cases alone may consist of such calls
			t.Error("too many calls went over gRPC")
		}
	})
	conformance.Run(t, target)
}

// TestAClusterConforms runs the table against three nodes: the same answers are wanted through the leader, through a follower, and when
// each call goes to any of them. The long form also gives each case that needs a server of its own a cluster of its own.
func TestAClusterConforms(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, through := range map[string]conformance.Through{
		"through the leader": conformance.Leader, "through a follower": conformance.Follower, "through any node": conformance.Random,
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && through != conformance.Random {
				t.Skip("slow: make test-long runs it")
			}
			t.Parallel()
			target := conformance.StartCluster(t, binary, through)
			target.Brief = os.Getenv("MEMORY_GRAPH_FAULTS") != "long"
			conformance.Run(t, target)
		})
	}
}

// TestTheTableIsWellFormed holds what no run would notice.
func TestTheTableIsWellFormed(t *testing.T) {
	seen := make(map[string]bool)
	for _, c := range conformance.Cases() {
		if c.Name == "" || c.Section == "" || c.Run == nil {
			t.Errorf("case %+v is incomplete", c)
		}
		if seen[c.Name] {
			t.Errorf("case %s is there twice", c.Name)
		}
		seen[c.Name] = true
	}
}
