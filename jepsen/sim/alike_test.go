package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// requests is the length of a list.
const requests = 120

// listsVariable sets the number of lists to try, and firstVariable the first one.
const listsVariable = "MEMORY_GRAPH_SIM_LISTS"

// A shape is a cluster size with the faults injected between requests.
type shape struct {
	name  string
	nodes int
	// All nodes take a snapshot every snapshot requests, and lose power every restart requests; 0 for never.
	snapshot, restart int
	// twice: every request is sent a second time under its key, to any node.
	twice bool
}

// shapes lists all shapes except the baseline, which is one node without faults.
func shapes() []shape {
	return []shape{
		{name: "three nodes", nodes: 3},
		{name: "a snapshot after each request", nodes: 1, snapshot: 1},
		{name: "three nodes that lose power", nodes: 3, snapshot: 64, restart: 50},
		{name: "five nodes that are asked twice", nodes: 5, twice: true},
		{name: "everything", nodes: 3, snapshot: 7, restart: 35, twice: true},
	}
}

// A list of requests, each sent to a random node, yields the same answers, graph and events for any cluster size and
// any number of snapshots, power losses and retries. Ids, revisions and times are compared by order of first
// appearance, not by value. TestEveryWayEndsAlike in fsm compares the layers below a node, including digests and
// caches.
func TestEveryShapeAnswersAlike(t *testing.T) {
	lists, ok := number(t, listsVariable)
	if !ok {
		lists = 3
		if testing.Short() {
			lists = 1
		}
	}
	first, ok := number(t, firstVariable)
	if !ok {
		first = 1
	}
	ctx := budget.Part(budget.Context(t), 2) // make metamorphic gives the other half to the state machine
	for seed := first; seed < first+lists; seed++ {
		if budget.Spent(ctx) {
			budget.Report(t, int(seed-first), int(lists), fmt.Sprint("request lists, from seed ", seed))
			break
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			plain := told(t, seed, shape{nodes: 1})
			if len(plain) < 2*requests {
				t.Errorf("%d answers and events to %d requests compare too little", len(plain), requests)
			}
			for _, s := range shapes() {
				if diff := gocmp.Diff(plain, told(t, seed, s)); diff != "" {
					t.Errorf("%s: -plain, +this; repeat it with %s=%d\n%s", s.name, firstVariable, seed, diff)
				}
			}
		})
	}
}

// told returns all of a cluster's answers to the list of a seed.
func told(t *testing.T, seed uint64, s shape) (answers []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		a := &asked{shape: s, run: newRun(Config{Seed: seed, Nodes: s.nodes, SnapshotEntries: 1 << 20}), way: rand.New(rand.NewPCG(seed, 5)), names: names{}}
		defer a.run.end()
		if err := a.run.bootstrap(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.connect()
		defer func() { a.disconnect(t) }()
		list := &list{random: rand.New(rand.NewPCG(seed, 4))}
		for n := 1; n <= requests; n++ {
			a.ask(t, fmt.Sprint("request ", n), list.next())
			a.disturb(t, n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), convergeWithin)
		defer cancel()
		if _, err := a.run.watch.same(ctx, a.run.machines); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
		for _, e := range everyEvent(t, a.any(t)) {
			a.answers = append(a.answers, "event: "+a.names.of(t, e))
		}
		answers = a.answers
	})
	return answers
}

// asked is a cluster with its answers so far.
type asked struct {
	shape
	run     *run
	way     *rand.Rand
	calls   *client.Client
	names   names
	answers []string
}

// connect opens new connections, because old ones would report the power loss.
func (a *asked) connect() {
	l := &load{run: a.run, process: a.run.network.boot(clients)}
	a.calls = client.New(client.Config{Addresses: a.run.addresses, Dial: l.dial, Attempt: time.Minute, Deadline: time.Minute})
}

func (a *asked) disconnect(t *testing.T) {
	if err := a.calls.Close(); err != nil {
		t.Error(err)
	}
}

// any returns a random node.
func (a *asked) any(t *testing.T) service {
	g, err := a.calls.To(a.run.machines[a.way.IntN(a.nodes)].apiAddress())
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// ask sends a request, and notes the answer.
func (a *asked) ask(t *testing.T, key string, r request) {
	ctx := metadata.AppendToOutgoingContext(t.Context(), "idempotency-key", key)
	answer, err := r.send(ctx, a.any(t))
	text := a.text(t, answer, err)
	if a.twice {
		again, err := r.send(ctx, a.any(t))
		if again := a.text(t, again, err); again != text {
			t.Errorf("%s, %s: %s; and when it was sent again: %s", key, r.rpc, text, again)
		}
	}
	if err == nil && r.done != nil {
		r.done(answer)
	}
	a.answers = append(a.answers, r.rpc+": "+text)
}

// text formats an answer for comparison.
func (a *asked) text(t *testing.T, answer proto.Message, err error) string {
	return a.names.of(t, answer) + " " + a.names.rename(status.Convert(err).Message())
}

// disturb injects the faults that are due after n requests.
func (a *asked) disturb(t *testing.T, n int) {
	if a.snapshot > 0 && n%a.snapshot == 0 {
		for _, node := range nodes(a.run.machines) {
			if err := node.Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if a.restart == 0 || n%a.restart != 0 {
		return
	}
	a.disconnect(t)
	for _, m := range a.run.machines {
		m.crash(true)
	}
	for _, m := range a.run.machines {
		if err := m.boot(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), convergeWithin)
	defer cancel()
	for _, node := range nodes(a.run.machines) {
		if err := node.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	a.connect()
}

// everyEvent reads the feed up to the end of a session created as a marker.
func everyEvent(t *testing.T, g service) (all []*pb.Event) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	last, err := g.CreateSession(ctx, &pb.CreateSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	stream, err := g.StreamEvents(ctx, &pb.StreamEventsRequest{FromBeginning: true})
	if err != nil {
		t.Fatal(err)
	}
	for {
		e, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(e.GetPayload(), last.GetId()) {
			return all
		}
		all = append(all, e)
	}
}

// A request can be sent more than once. Done receives the answer, unless the request was refused.
type request struct {
	rpc  string
	send func(context.Context, service) (proto.Message, error)
	done func(proto.Message)
}

// list generates requests about the ids in earlier answers.
type list struct {
	random                       *rand.Rand
	count                        int
	sessions, prompts, responses []string
}

func (l *list) one(of []string) string {
	if len(of) == 0 {
		return "nothing"
	}
	return of[l.random.IntN(len(of))]
}

// called makes a request of a method of the service.
func called[Q, A proto.Message](
	rpc string, method func(service, context.Context, Q, ...grpc.CallOption) (A, error), q Q, done func(proto.Message),
) request {
	return request{rpc: rpc, done: done, send: func(ctx context.Context, g service) (proto.Message, error) {
		return method(g, ctx, q)
	}}
}

// named remembers the id of the created record.
func named(ids *[]string) func(proto.Message) {
	return func(m proto.Message) { *ids = append(*ids, m.(interface{ GetId() string }).GetId()) }
}

// service is the service under test.
type service = graphgrpc.MemoryGraphServiceClient

// next returns the next request. Some name deleted records, and are refused.
func (l *list) next() request {
	l.count++
	text := fmt.Sprint("text ", l.count)
	session, prompt, response := l.one(l.sessions), l.one(l.prompts), l.one(l.responses)
	switch n := l.random.IntN(23); {
	case n < 2 || len(l.sessions) == 0:
		return called("CreateSession", service.CreateSession, &pb.CreateSessionRequest{Metadata: map[string]string{"n": text}}, named(&l.sessions))
	case n < 7:
		return called("AddPrompt", service.AddPrompt, &pb.AddPromptRequest{SessionId: session, Content: text}, named(&l.prompts))
	case n < 11:
		q := &pb.AddResponseRequest{PromptId: prompt, Content: text, TokenUsage: &pb.TokenUsage{PromptTokens: 1}}
		return called("AddResponse", service.AddResponse, q, named(&l.responses))
	case n < 13:
		e := &pb.Edge{FromNodeId: response, ToNodeId: prompt, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
		return called("CreateEdge", service.CreateEdge, &pb.CreateEdgeRequest{Edge: e}, nil)
	case n < 14:
		return called("DeleteNode", service.DeleteNode, &pb.DeleteNodeRequest{NodeId: prompt}, nil)
	case n < 15 && l.count%3 == 0 && len(l.sessions) > 2: // with fewer sessions, most later requests would be refused
		return called("DeleteSession", service.DeleteSession, &pb.DeleteSessionRequest{SessionId: session}, nil)
	case n < 17:
		return called("GetEdges", service.GetEdges, &pb.GetEdgesRequest{NodeId: prompt}, nil)
	case n < 20:
		return l.batch(session, l.one(l.sessions))
	default:
		return called("Query", service.Query, &pb.QueryRequest{SessionId: &session, Limit: 100}, nil)
	}
}

// batch creates prompts in two sessions, or none if either session is gone.
func (l *list) batch(sessions ...string) request {
	q := &pb.BatchCreateNodesRequest{}
	for i := range 2 + l.random.IntN(4) {
		prompt := &pb.PromptNode{SessionId: sessions[i%len(sessions)], Content: fmt.Sprintf("text %d.%d", l.count, i)}
		q.Nodes = append(q.Nodes, &pb.Node{Id: fmt.Sprintf("batch-%d.%d", l.count, i), Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: prompt}})
	}
	return called("BatchCreateNodes", service.BatchCreateNodes, q, func(proto.Message) {
		for _, n := range q.GetNodes() {
			l.prompts = append(l.prompts, n.GetId())
		}
	})
}

// names numbers the values that may differ between clusters, in order of first appearance.
type names map[string]string

var (
	differs = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|[0-9a-f]{8}-[0-9a-f]{16}-[0-9a-f]{8}|"revision":"\d+"`)
	vanish  = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z|"(chain|nextPageToken)":"[^"]*"|"time_delta_ms\\?":\\?"\d+`)
)

func (n names) rename(text string) string {
	return differs.ReplaceAllStringFunc(vanish.ReplaceAllString(text, "-"), func(name string) string {
		if n[name] == "" {
			n[name] = fmt.Sprint("#", len(n))
		}
		return n[name]
	})
}

// of formats a message as text.
func (n names) of(t *testing.T, m proto.Message) string {
	t.Helper()
	text, err := protojson.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	var tight bytes.Buffer // protojson adds spaces at random
	if err := json.Compact(&tight, text); err != nil {
		t.Fatal(err)
	}
	return n.rename(tight.String())
}
