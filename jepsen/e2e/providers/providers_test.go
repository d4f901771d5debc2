// Package providers tests the Go client's transport with the real SDKs of OpenAI, Anthropic and Google, a mock of their
// APIs, and a real cluster.
package providers

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const users = 50

var (
	succeeding   = []string{"whole", "stream", "retry", "leave"}
	failing      = []string{"refuse", "timeout", "cancel", "cut"}
	allScenarios = slices.Concat(succeeding, failing)
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type application struct {
	t     *testing.T
	nodes *cluster.Cluster
	graph *client.Client
	mock  *mock
	sdks  *sdks
}

func start(t *testing.T, size int) *application {
	t.Helper()
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	must(t, err)
	nodes, err := cluster.NewCluster(cluster.Config{Binary: binary, Dir: t.TempDir(), Size: size})
	must(t, err)
	t.Cleanup(func() { _ = nodes.Kill() })
	must(t, nodes.Found(t.Context()))
	graph, err := client.Dial(nodes.Addresses()...)
	must(t, err)
	t.Cleanup(func() { _ = graph.Close() })
	m := &mock{record: map[string]totals{}, attempts: map[string]int{}}
	provider := httptest.NewServer(m)
	t.Cleanup(provider.Close)
	return &application{t: t, nodes: nodes, graph: graph, mock: m, sdks: newSDKs(t, provider.URL, &http.Client{Transport: graph.Transport(nil)})}
}

// run starts the users, each of whom goes through the scenarios on every API.
func (a *application) run(scenarios []string) *sync.WaitGroup {
	apis := map[string]func(context.Context, string) error{
		"chat": a.sdks.chat, "responses": a.sdks.responses, "messages": a.sdks.messages,
		"generate": a.sdks.generate, "interactions": a.sdks.interactions,
	}
	running := &sync.WaitGroup{}
	for i := range users {
		user := fmt.Sprint("user", i)
		running.Go(func() {
			a.ask(a.sdks.embeddings, user, "embeddings", "embed")
			for api, call := range apis {
				for _, scenario := range scenarios {
					a.ask(call, user, api, scenario)
				}
			}
		})
	}
	return running
}

func (a *application) ask(call func(context.Context, string) error, user, api, scenario string) {
	question := fmt.Sprintf("ask %s %s %s", user, api, scenario)
	ctx, cancel := context.WithCancelCause(client.WithSession(a.t.Context(), client.Session{Key: user + api, User: user, Environment: api}))
	// The mock ends the context, because a timer could expire before the request arrives.
	cause := context.Canceled
	if scenario == "timeout" {
		cause = context.DeadlineExceeded
	}
	a.mock.interrupts.Store(question, func() { cancel(cause) })
	if err := call(ctx, question); (err != nil) != slices.Contains(failing, scenario) {
		a.t.Errorf("%s: the error is %v", question, err)
	}
}

func (a *application) usage(groups ...string) []*pb.UsageRow {
	reply, err := graphgrpc.NewUsageServiceClient(a.graph).Usage(a.t.Context(), &pb.UsageRequest{GroupBy: groups})
	must(a.t, err)
	return reply.Rows
}

// compare checks the graph against the mock's record.
func (a *application) compare() {
	t := a.t
	must(t, a.graph.Flush(t.Context()))
	a.mock.mu.Lock()
	defer a.mock.mu.Unlock()
	rows := a.usage("user", "environment")
	if len(rows) != len(a.mock.record) || a.graph.Dropped() != 0 {
		t.Errorf("%d groups, want %d; %d calls were dropped", len(rows), len(a.mock.record), a.graph.Dropped())
	}
	for _, r := range rows {
		key := r.Group["user"] + " " + r.Group["environment"]
		got := totals{r.Calls, r.FailedCalls, r.AbandonedCalls, r.PromptTokens, r.CompletionTokens, r.ToolCalls, r.EmbeddingTokens}
		if want := a.mock.record[key]; got != want || r.Calls > 0 && r.Latency == nil {
			t.Errorf("%s: %+v with the latency %v, want %+v", key, got, r.Latency, want)
		}
	}
	if errors := fmt.Sprint(a.usage("error")); strings.Contains(errors, apiKey) {
		t.Errorf("the key is recorded: %s", errors)
	}
	for _, id := range a.mock.answered {
		seen, err := a.graph.Calls().GetContext(t.Context(), &pb.GetContextRequest{ResponseId: id})
		must(t, err)
		output, err := json.Marshal(seen.Output.AsMap())
		must(t, err)
		hasAnswer := strings.Contains(string(output), `"content":"One moment."`) && strings.Contains(string(output), `{\"city\":\"Paris\"}`)
		if !hasAnswer || !questionPattern.MatchString(fmt.Sprint(seen.Messages)) {
			t.Fatalf("%s is recorded as %v", id, seen)
		}
	}
	t.Logf("compared %d calls", a.mock.requests)
}

func TestTheGraphEqualsTheProvidersRecord(t *testing.T) {
	a := start(t, 1)
	a.run(allScenarios).Wait()
	a.compare()
}

func TestNoCallIsLostOrRepeatedWhenTheLeaderIsKilled(t *testing.T) {
	a := start(t, 3)
	leader, err := a.nodes.AwaitLeader(t.Context())
	must(t, err)
	running := a.run(allScenarios)
	defer running.Wait()
	events := 0
	for _, err := range client.Events(t.Context(), a.graph.Graph(), &pb.StreamEventsRequest{FromBeginning: true}) {
		must(t, err)
		events++
		if events == 1000 { // most calls are still to be recorded
			break
		}
	}
	must(t, leader.Kill())
	running.Wait()
	a.compare()
}

func TestCallsSucceedWhileTheServerIsDown(t *testing.T) {
	a := start(t, 1)
	must(t, a.nodes.Kill())
	a.run(succeeding).Wait()
	must(t, a.nodes.Start(t.Context()))
	a.compare()
}
