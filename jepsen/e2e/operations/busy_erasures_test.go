//go:build linux

package operations

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// chatCall returns a call with some bytes of text, of which no phrase recurs. A fifth of them is the prompt.
func chatCall(random *rand.Rand, user, sessionKey string, bytes int) *pb.RecordCallRequest {
	text := func(size int) *structpb.Value {
		letters := make([]byte, size)
		for i := range letters {
			letters[i] = "abcdefghijklmnopqrstuvwxyz    "[random.IntN(30)]
		}
		return structpb.NewStringValue(string(letters))
	}
	return &pb.RecordCallRequest{
		SessionKey: sessionKey, SessionMetadata: map[string]string{"user_id": user}, Model: "gpt-4o",
		Input: text(bytes / 5), Output: text(bytes - bytes/5),
	}
}

// sendCalls records calls of other users through a node until ctx ends, and returns how many.
func sendCalls(ctx context.Context, calls graphgrpc.CallServiceClient, seed uint64) (count int, _ error) {
	random := rand.New(rand.NewPCG(seed, 2))
	for tick := time.Tick(50 * time.Millisecond); ; <-tick {
		name := fmt.Sprint("other-", seed, "-", count/5)
		_, err := calls.RecordCall(ctx, chatCall(random, name, name, 2000))
		if ctx.Err() != nil {
			return count, nil
		}
		if err != nil {
			return count, err
		}
		count++
	}
}

func TestErasingBusyUsersKeepsTheMemoryLimitAndTheLeader(t *testing.T) {
	if os.Getenv("MEMORY_GRAPH_TEST_BUSY_ERASURES") == "" {
		t.Skip("slow, and needs an idle machine: make test-busy-erasures runs it")
	}
	const limitMiB, chatBytes, callBytes = 512, 5_000_000, 12_500
	users := []string{"ada", "bea", "cleo"}
	c := must(cluster.NewCluster(cluster.Config{ // unlike startCluster, with the default timing of elections
		Binary: binary(t), Dir: t.TempDir(), Size: 3, Args: []string{"--memory", fmt.Sprint(limitMiB, "MiB"), "--disk-reserve", "0"},
	}))(t)
	t.Cleanup(func() { check(t, c.Kill()) })
	check(t, c.Found(t.Context()))
	var calls []graphgrpc.CallServiceClient
	for _, node := range c.Nodes {
		conn := must(c.Dial(node.Address()))(t)
		defer conn.Close()
		calls = append(calls, graphgrpc.NewCallServiceClient(conn))
	}
	random := rand.New(rand.NewPCG(1, 1))
	for i, user := range users {
		for n := range chatBytes / callBytes {
			must(calls[i].RecordCall(t.Context(), chatCall(random, user, fmt.Sprint(user, n/5), callBytes)))(t)
		}
	}
	termOf := func(node *cluster.Node) float64 {
		return number(t, `\nmemory_graph_cluster_term (\S+)`, string(must(c.Get(t.Context(), node, "/metrics"))(t)))
	}
	leader := must(c.AwaitLeader(t.Context()))(t)
	term := termOf(leader)

	sending, stop := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	defer senders.Wait()
	defer stop()
	for i := range calls {
		senders.Go(func() {
			if count, err := sendCalls(sending, calls[i], uint64(i)); err != nil || count == 0 {
				t.Errorf("%s recorded %d calls: %v", c.Nodes[i].Name(), count, err)
			}
		})
	}
	eraseUsers(t, c, leader, users)

	for _, node := range c.Nodes {
		peak := number(t, `VmHWM:\s*(\d+) kB`, readFile(t, fmt.Sprintf("/proc/%d/status", node.PID()))) / 1024
		t.Logf("%s: peak of %.0f MiB", node.Name(), peak)
		if peak > limitMiB {
			t.Errorf("%s has exceeded %d MiB", node.Name(), limitMiB)
		}
		if now := termOf(node); now != term {
			t.Errorf("%s has seen an election: term %v, was %v", node.Name(), now, term)
		}
	}
}

// eraseUsers previews and erases some users at once, and waits until all are done.
func eraseUsers(t *testing.T, c *cluster.Cluster, node *cluster.Node, users []string) {
	conn := must(c.Dial(node.Address()))(t)
	defer conn.Close()
	erasures := graphgrpc.NewErasureServiceClient(conn)
	failures := make([]error, len(users))
	var asking sync.WaitGroup
	for i, user := range users {
		asking.Go(func() {
			_, previewErr := erasures.Preview(t.Context(), &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{User: user}})
			_, err := erasures.Erase(t.Context(), &pb.EraseRequest{User: user})
			failures[i] = errors.Join(previewErr, err)
		})
	}
	asking.Wait()
	check(t, errors.Join(failures...))
	// The search for quotes has no room for so much chat. That gap must be the only open decision.
	for _, e := range awaitErasures(t, erasures, func(e *pb.Erasure) bool { return e.FinishedAt != nil }) {
		if e.Unsearched == 0 || e.Undecided != 1 {
			t.Fatalf("got %v, want only the gap of a partial search", e)
		}
		must(erasures.Erase(t.Context(), &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: e.ErasureId, KeepAll: true}}))(t)
	}
	awaitErasures(t, erasures, func(e *pb.Erasure) bool { return e.State == "done" })
}

// awaitErasures returns all erasures, once each of them meets a condition.
func awaitErasures(t *testing.T, erasures graphgrpc.ErasureServiceClient, meets func(*pb.Erasure) bool) (all []*pb.Erasure) {
	eventually(t, func() error {
		list, err := erasures.List(t.Context(), &pb.ListErasuresRequest{})
		all = list.GetErasures()
		for _, e := range all {
			if !meets(e) {
				return fmt.Errorf("still waiting for %v", e)
			}
		}
		return err
	})
	return all
}
