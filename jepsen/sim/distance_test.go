package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// roundTrip is the time between any two nodes of a distantCluster. Time is virtual, so durations count round trips.
const roundTrip = 100 * time.Millisecond

type distantCluster struct {
	*run
	t *testing.T
	// members and conns have the leader first.
	members []*machine
	conns   []*grpc.ClientConn
}

func withDistantCluster(t *testing.T, test func(c *distantCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &distantCluster{run: newRun(Config{Seed: 1, Nodes: 3, SnapshotEntries: 1 << 20}), t: t}
		defer c.end()
		c.check(c.bootstrap(t.Context()))
		c.members = c.list()
		leader := slices.Index(c.members, c.leader())
		c.members[0], c.members[leader] = c.members[leader], c.members[0]
		l := &load{process: c.network.boot(clients)}
		for i, m := range c.members {
			c.network.slowDown(roundTrip/2, c.waysOf(i)...)
			conn, err := l.dial(m.apiAddress())
			c.check(err)
			defer conn.Close()
			conn.Connect()
			c.conns = append(c.conns, conn)
		}
		pass(20 * time.Second) // the followers measure their distance
		test(c)
	})
}

func (c *distantCluster) waysOf(node int) (links []link) {
	for i, other := range c.members {
		if i != node {
			links = append(links, link{c.members[node].name, other.name}, link{other.name, c.members[node].name})
		}
	}
	return links
}

func (c *distantCluster) removeJitter() {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.network.steady = true
}

func (c *distantCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *distantCluster) record(ctx context.Context, node int, key, input string) (*pb.RecordCallResponse, error) {
	return graphgrpc.NewCallServiceClient(c.conns[node]).RecordCall(ctx, &pb.RecordCallRequest{
		SessionKey: key, Input: structpb.NewStringValue(input), Output: structpb.NewStringValue("ok"),
	})
}

func (c *distantCluster) remember(node int, user, text string) *pb.Memory {
	put := &pb.PutMemoryRequest{Namespace: []string{user}, Key: "fact", Text: text}
	memory, err := graphgrpc.NewMemoryServiceClient(c.conns[node]).Put(c.t.Context(), put)
	c.check(err)
	return memory
}

func (c *distantCluster) recall(node int, user string) string {
	reply, err := graphgrpc.NewMemoryServiceClient(c.conns[node]).Recall(c.t.Context(), &pb.RecallRequest{Q: "peanuts", Namespace: []string{user}})
	c.check(err)
	if len(reply.Items) != 1 || len(reply.Warnings) > 0 {
		c.t.Fatalf("Recall returned %v", reply)
	}
	return reply.Text
}

// wantRoundTrips bounds the mean of several calls, because the network varies its delays.
func (c *distantCluster) wantRoundTrips(name string, most float64, prepare, call func(key string)) {
	const samples = 20
	var got float64
	for i := range samples {
		key := fmt.Sprint(name, i)
		prepare(key)
		pass(3 * roundTrip)
		start := time.Now()
		call(key)
		got += float64(time.Since(start)) / float64(roundTrip) / samples
	}
	c.t.Logf("%s: %.1f round trips", name, got)
	if got > most {
		c.t.Errorf("%s took %.1f round trips, want at most %.1f", name, got, most)
	}
}

func TestRoundTrips(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		for node, role := range []string{"leader", "follower"} {
			c.wantRoundTrips("RecordCall on the "+role, 1.7+float64(node), func(string) {}, func(key string) {
				_, err := c.record(c.t.Context(), node, key, "Hello")
				c.check(err)
			})
			remember := func(user string) { c.remember(node, user, user+" is allergic to peanuts.") }
			c.wantRoundTrips("Recall on the "+role, 1.7, remember, func(user string) { c.recall(node, user) })
		}
	})
}

func TestACallIsLinkedWhileItsReceiptIsInFlight(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		for from := range c.conns {
			for to := range c.conns {
				user := fmt.Sprint("user", from, to)
				memory := c.remember(from, user, user+" is allergic to peanuts.")
				call, err := c.record(c.t.Context(), to, user, c.recall(from, user)+"Satay?")
				c.check(err)
				prompt, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[to]).GetNode(c.t.Context(), &pb.GetNodeRequest{NodeId: call.PromptId})
				c.check(err)
				if links := prompt.GetRecording().GetRecalled(); len(links) != 1 || links[0].NodeId != memory.Id {
					c.t.Errorf("recalled on node %d and recorded on node %d: links %v", from, to, links)
				}
			}
		}
	})
}

// The leader serves writers in order of arrival. With jitter, a follower that draws a long delay misses a turn, and the
// scheduler decides which message draws which delay. Without it, the three writers take turns.
func TestNodesShareABusyRecord(t *testing.T) {
	writes := map[string]func(c *distantCluster, node int, text string) error{
		"short calls": func(c *distantCluster, node int, text string) error {
			_, err := c.record(c.t.Context(), node, "team", text)
			return err
		},
		"long calls": func(c *distantCluster, node int, text string) error {
			_, err := c.record(c.t.Context(), node, "team", text+strings.Repeat(" ", 70<<10))
			return err
		},
		"memories": func(c *distantCluster, node int, text string) error {
			_, err := graphgrpc.NewMemoryServiceClient(c.conns[node]).Put(c.t.Context(), &pb.PutMemoryRequest{Namespace: []string{"team"}, Key: "plan", Text: text})
			return err
		},
	}
	for name, write := range writes {
		t.Run(name, func(t *testing.T) {
			withDistantCluster(t, func(c *distantCluster) {
				c.removeJitter()
				shares := make([]int, len(c.conns))
				end := time.Now().Add(50 * roundTrip)
				var writers sync.WaitGroup
				for node := range shares {
					writers.Go(func() {
						for ; time.Now().Before(end); shares[node]++ {
							if err := write(c, node, fmt.Sprint(node, shares[node])); err != nil {
								c.t.Error(err)
								return
							}
						}
					})
				}
				writers.Wait()
				if 2*slices.Min(shares) < slices.Max(shares) {
					c.t.Errorf("the leader and the followers completed %v writes", shares)
				}
			})
		})
	}
}

// The old leader plans without a read index, so its plan must not reach the new leader. The call on the follower is
// lost on its way to the old leader. Both must succeed, once.
func TestCallsSurviveTheLossOfTheLeader(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		c.network.set(true, c.waysOf(0)...)
		replies := make([]*pb.RecordCallResponse, 2)
		errs := make([]error, 2)
		var onLeader sync.WaitGroup
		onLeader.Go(func() { replies[0], errs[0] = c.record(c.t.Context(), 0, "team", "First") })
		replies[1], errs[1] = c.record(c.t.Context(), 1, "team", "Second")
		c.network.set(false, c.waysOf(0)...)
		onLeader.Wait()
		c.check(errors.Join(errs...))
		calls, err := graphgrpc.NewUsageServiceClient(c.conns[2]).ListCalls(c.t.Context(), &pb.ListCallsRequest{})
		c.check(err)
		if len(calls.Calls) != 2 || replies[0].SessionId != replies[1].SessionId {
			c.t.Errorf("stored %v", calls)
		}
	})
}

func TestACommandOfAnotherTermIsNotProposed(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		term := c.members[0].node().UnconfirmedBarrier(c.t.Context())
		command, err := fsm.EncodeCommand(&logpb.Command{
			Tenant: 1, RequestId: make([]byte, fsm.RequestIDBytes), Fingerprint: make([]byte, fsm.RequestIDBytes),
			Operation: &logpb.Command_WriteRecords{WriteRecords: &logpb.WriteRecords{}},
		})
		c.check(err)
		for node, wrong := range []uint64{term + 1, term} {
			_, err := c.members[node].node().ProposeInTerm(c.t.Context(), wrong, command)
			if refusal, ok := errors.AsType[*cluster.Error](err); !ok || refusal.Kind != cluster.NoLeader || !refusal.NotProposed {
				c.t.Errorf("node %d: %v", node, err)
			}
		}
		_, err = c.members[0].node().ProposeInTerm(c.t.Context(), term, command)
		c.check(err)
	})
}
