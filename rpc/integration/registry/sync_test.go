package registry_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry/registryserver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// wire takes requests to a handler without a network, which a bubble of synctest could not wait for.
type wire struct {
	handler http.Handler
	down    atomic.Bool
	asked   atomic.Int64
}

func (l *wire) RoundTrip(r *http.Request) (res *http.Response, err error) {
	l.asked.Add(1)
	if l.down.Load() {
		return nil, errors.New("connection refused")
	}
	if r.Body == nil { // a server always has one
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	defer func() {
		if p := recover(); p == http.ErrAbortHandler {
			res, err = nil, io.ErrUnexpectedEOF
		} else if p != nil {
			panic(p)
		}
	}()
	l.handler.ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func connect(t *testing.T, l *wire) *registry.Client {
	t.Helper()
	c, err := registry.NewClient(outbound.Config{URL: "http://registry", Transport: l})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func serve(t *testing.T) *registryserver.Server {
	t.Helper()
	s, err := registryserver.Open(t.TempDir(), inbound.Keys{}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// conversations are sessions as a graph knows them.
type conversations map[string]*registry.Beginning

func (c conversations) Beginning(_ context.Context, id string) (*registry.Beginning, error) {
	return c[id], nil
}

func (c conversations) Annotate(_ context.Context, id string, metadata map[string]string) error {
	c[id].Metadata = metadata
	return nil
}

// TestASessionSaysWhichModelThatWas: versions move on, and the session keeps the one that the registry told when it heard of it.
func TestASessionSaysWhichModelThatWas(t *testing.T) {
	s := serve(t)
	put := httptest.NewRequest(http.MethodPut, "/api/v1/models/m", strings.NewReader(`{"version":"0613","provider":"acme"}`))
	answer := httptest.NewRecorder()
	s.ServeHTTP(answer, put)
	if answer.Code/100 != 2 {
		t.Fatalf("%d: %s", answer.Code, answer.Body)
	}
	from := conversations{"s1": {Metadata: map[string]string{"model_id": "m"}}, "s2": {Metadata: map[string]string{"model_id": "unknown"}}}
	sync := registry.NewSync(connect(t, &wire{handler: s}), from, hclog.NewNullLogger())
	if err := sync.Deliver(t.Context(), []*pb.Event{began("s1"), began("s2")}); err != nil {
		t.Fatal(err)
	}
	if got := from["s1"].Metadata; got["model_version"] != "0613" || got["model_provider"] != "acme" {
		t.Errorf("the session says %v", got)
	}
	if got := from["s2"].Metadata; got["model_id"] != "unknown" {
		t.Errorf("a session of a model that the registry does not know says %v", got)
	}
}

// TestAModelIsAskedForAgain: the session was told, and what the model is was not to be had then. The next prompt tries again.
func TestAModelIsAskedForAgain(t *testing.T) {
	s, refusing := serve(t), true
	s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/api/v1/models/m", strings.NewReader(`{"version":"0613"}`)))
	from := conversations{"s1": {Metadata: map[string]string{"model_id": "m"}}}
	sync := registry.NewSync(connect(t, &wire{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusing && r.Method == http.MethodGet {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		s.ServeHTTP(w, r)
	})}), from, hclog.NewNullLogger())
	for _, c := range []struct {
		event *pb.Event
		want  string
	}{{began("s1"), ""}, {asked("p1", "s1"), "0613"}} {
		if err := sync.Deliver(t.Context(), []*pb.Event{c.event}); err != nil {
			t.Fatal(err)
		}
		if got := from["s1"].Metadata["model_version"]; got != c.want {
			t.Errorf("after %v: version %q, want %q", c.event.Type, got, c.want)
		}
		refusing = false
	}
}

// TestABatchGoesThroughWhenTheRegistryIsBack: only one call tries it then, and the others of the batch, which are told that it is left in peace, must not end that one.
func TestABatchGoesThroughWhenTheRegistryIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &wire{handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(20 * time.Millisecond) })}
		link.down.Store(true)
		from, events := conversations{}, []*pb.Event(nil)
		for i := range 20 {
			id := fmt.Sprint("s", i)
			from[id], events = &registry.Beginning{Metadata: map[string]string{"model_id": "m"}}, append(events, began(id))
		}
		job := registry.NewSync(connect(t, link), from, hclog.NewNullLogger())
		for tries := 0; ; tries++ {
			err := job.Deliver(t.Context(), events)
			if err == nil {
				return
			}
			if tries == 20 {
				t.Fatal(err)
			}
			link.down.Store(tries < 3)
			time.Sleep(time.Minute)
		}
	})
}

// node is the event of a new node; model and tokens are what the payload tells of it.
func node(t pb.NodeType, id, session string, d *logpb.EventDetail) *pb.Event {
	e := &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_NODE_CREATED, NodeId: id, NodeType: t, SessionId: session, Detail: d}
	return &pb.Event{Id: "event of " + id, Type: e.Type, Payload: graph.EventPayload(e)}
}

func began(session string) *pb.Event {
	e := &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_SESSION_CREATED, SessionId: session}
	return &pb.Event{Id: "event of " + session, Type: e.Type, Payload: graph.EventPayload(e)}
}

func asked(id, session string) *pb.Event {
	return node(pb.NodeType_NODE_TYPE_PROMPT, id, session, &logpb.EventDetail{Model: "of the prompt"})
}

func answered(id, session string) *pb.Event {
	return node(pb.NodeType_NODE_TYPE_RESPONSE, id, session, &logpb.EventDetail{TokenUsage: &pb.TokenUsage{PromptTokens: 1, CompletionTokens: 2, TotalTokens: 3}})
}

// day makes the events of many conversations, in the order of a feed, and the graph that they are from.
func day(sessions, answers int) (batches [][]*pb.Event, from conversations) {
	from = conversations{}
	for i := range sessions {
		id := fmt.Sprintf("s%03d", i)
		from[id] = &registry.Beginning{FirstModel: "of the prompt"}
		batch := []*pb.Event{began(id)}
		for j := range answers {
			name := fmt.Sprintf("%s-%d", id, j)
			batch = append(batch, asked("p"+name, id), answered("r"+name, id))
		}
		batches = append(batches, batch)
	}
	return batches, from
}

// told reads what a registry has of all sessions.
func told(t *testing.T, s http.Handler) (sessions int, tokens, reports int64) {
	t.Helper()
	var page struct {
		Sessions []registryserver.Session
		Usage    []registryserver.Usage
	}
	for _, path := range []string{"sessions", "usage"} {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("GET", "/api/v1/"+path+"?limit=1000", nil))
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil {
			t.Fatal(err)
		}
	}
	for _, u := range page.Usage {
		tokens, reports = tokens+u.TotalTokens, reports+u.Reports
	}
	return len(page.Sessions), tokens, reports
}

// TestARegistryThatWasDownForADayCatchesUp: it misses nothing and counts nothing twice, although requests fail, are done without an answer
// or done twice, and the leader changes again and again.
func TestARegistryThatWasDownForADayCatchesUp(t *testing.T) {
	const sessions, answers, seed = 60, 5, 7
	server := serve(t)
	synctest.Test(t, func(t *testing.T) {
		faults := inbound.Faults{Latency: time.Millisecond, Fail: 0.1, Lost: 0.1, Twice: 0.1, Seed: seed}
		link := &wire{handler: faults.Wrap(server)}
		batches, from := day(sessions, answers)
		link.down.Store(true)
		back := time.Now().Add(24 * time.Hour)
		var job *registry.Sync
		turns := 0
		for at := 0; at < len(batches); turns++ {
			if turns%3 == 0 { // another leader, who knows nothing of what was told
				job = registry.NewSync(connect(t, link), from, hclog.NewNullLogger())
			}
			if time.Now().After(back) {
				link.down.Store(false)
			}
			if err := job.Deliver(t.Context(), batches[at]); err == nil {
				at++
				continue
			} else if outbound.Refused(err) {
				t.Fatal(err)
			}
			if asked := link.asked.Load(); time.Now().Before(back) && asked > 24*60*10 {
				t.Fatalf("%d requests to a registry that is down", asked)
			}
			time.Sleep(time.Minute)
		}
		if s, tokens, reports := told(t, server); s != sessions || tokens != 3*sessions*answers || reports != sessions*answers {
			t.Errorf("seed %d: the registry knows %d sessions, %d tokens, %d reports; want %d, %d, %d",
				seed, s, tokens, reports, sessions, 3*sessions*answers, sessions*answers)
		}
		t.Logf("%d deliveries, %d requests", turns, link.asked.Load())
	})
}

// TestWhatIsToldOfASession: the model that its metadata names, else that of the first prompt, once.
func TestWhatIsToldOfASession(t *testing.T) {
	var heard []string
	link := &wire{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet { // what it knows of the model
			w.WriteHeader(http.StatusNotFound)
			return
		}
		body, _ := io.ReadAll(r.Body)
		heard = append(heard, r.URL.Path+" "+r.Header.Get("Idempotency-Key")+" "+string(body))
	})}
	from := conversations{"named": {Metadata: map[string]string{"model_id": "llama"}}, "later": {}}
	job := registry.NewSync(connect(t, link), from, hclog.NewNullLogger())
	deliver := func(events ...*pb.Event) {
		t.Helper()
		if err := job.Deliver(t.Context(), events); err != nil {
			t.Fatal(err)
		}
	}
	deliver(began("named"))
	deliver(began("later"), asked("p1", "named"), began("gone"), node(pb.NodeType_NODE_TYPE_RESPONSE, "gone", "named", nil))
	from["later"].FirstModel = "of the prompt"
	deliver(asked("p2", "later"))
	deliver(asked("p3", "later"), answered("r1", "later"), node(pb.NodeType_NODE_TYPE_AGENT, "a", "", nil))
	want := []string{
		`/api/v1/sessions session-named {"session_id":"named","model_id":"llama","metadata":{"model_id":"llama"}}`,
		`/api/v1/sessions session-later {"session_id":"later","model_id":"of the prompt","metadata":{}}`,
		`/api/v1/usage usage-r1 {"session_id":"later","prompt_tokens":1,"completion_tokens":2,"total_tokens":3}`,
	}
	if got := strings.Join(heard, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

// TestARefusalHoldsNothingUp, while a key that is wrong does until it is set right.
func TestARefusalHoldsNothingUp(t *testing.T) {
	for status, passes := range map[int]bool{400: true, 404: true, 409: true, 422: true, 401: false, 403: false, 302: false} {
		calls := atomic.Int64{}
		link := &wire{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			calls.Add(1)
			if r.Header.Get("Idempotency-Key") == "usage-r1" {
				w.WriteHeader(status)
			}
		})}
		job := registry.NewSync(connect(t, link), conversations{}, hclog.NewNullLogger())
		refused := 0
		job.Refused = func(n int) { refused += n }
		err := job.Deliver(t.Context(), []*pb.Event{answered("r1", "s"), answered("r2", "s")})
		if (err == nil) != passes || passes && (refused != 1 || calls.Load() != 2) {
			t.Errorf("status %d: %v, %d refused, %d calls", status, err, refused, calls.Load())
		}
	}
}

// TestAProxyWithoutItsRegistryLosesNothing: it knows no route, and neither does it know that of health.
func TestAProxyWithoutItsRegistryLosesNothing(t *testing.T) {
	link := &wire{handler: http.NotFoundHandler()}
	from := conversations{"s": {FirstModel: "m"}}
	job := registry.NewSync(connect(t, link), from, hclog.NewNullLogger())
	events := []*pb.Event{began("s"), answered("r", "s")}
	if err := job.Deliver(t.Context(), events); err == nil {
		t.Fatal("all is lost that happens meanwhile")
	}
	server := serve(t)
	link.handler = server
	if err := job.Deliver(t.Context(), events); err != nil {
		t.Fatal(err)
	}
	if s, tokens, _ := told(t, server); s != 1 || tokens != 3 {
		t.Errorf("%d sessions, %d tokens", s, tokens)
	}
	link.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			http.NotFound(w, r)
		}
	})
	if err := job.Deliver(t.Context(), []*pb.Event{answered("r2", "s")}); err != nil {
		t.Errorf("a registry that is well may know no session: %v", err)
	}
}

func TestADeliveryEndsWithItsCaller(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	link := &wire{handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})}
	job := registry.NewSync(connect(t, link), conversations{}, hclog.NewNullLogger())
	batches, _ := day(1, 100)
	if err := job.Deliver(ctx, batches[0]); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestModelsAreRememberedForBadTimes(t *testing.T) {
	server := serve(t)
	synctest.Test(t, func(t *testing.T) {
		link := &wire{handler: server}
		c := connect(t, link)
		put := httptest.NewRequest("PUT", "/api/v1/models/meta%2Fllama", strings.NewReader(`{"version":"4","provider":"meta"}`))
		server.ServeHTTP(httptest.NewRecorder(), put)
		look := func(stale bool, requests int64) {
			t.Helper()
			before := link.asked.Load()
			m, err := c.Model(t.Context(), "meta/llama")
			if err != nil || m.Version != "4" || m.Provider != "meta" || m.Stale != stale {
				t.Errorf("%+v, %v", m, err)
			}
			if asked := link.asked.Load() - before; asked != requests {
				t.Errorf("%d requests, want %d", asked, requests)
			}
		}
		look(false, 1)
		look(false, 0)
		link.down.Store(true)
		time.Sleep(time.Hour)
		look(true, 4)
		look(true, 1) // the fifth failure in a row: from here on it is left in peace
		look(true, 0)
		if !c.Open() {
			t.Error("the breaker is not open")
		}
		if _, err := c.Model(t.Context(), "other"); !errors.Is(err, outbound.ErrOpen) {
			t.Error(err)
		}
		time.Sleep(24 * time.Hour)
		if m, err := c.Model(t.Context(), "meta/llama"); err == nil {
			t.Errorf("%+v after a day", m)
		}
		link.down.Store(false)
		time.Sleep(time.Minute)
		for _, id := range []string{"", ".", "..", "other", strings.Repeat("x", 1000)} {
			if _, err := c.Model(t.Context(), id); !errors.Is(err, registry.ErrNoModel) {
				t.Errorf("model %.9q: %v", id, err)
			}
		}
		look(false, 1)
	})
}

func TestTheOtherCalls(t *testing.T) {
	server := serve(t)
	c := connect(t, &wire{handler: server})
	err := errors.Join(c.Health(t.Context()), c.RegisterSession(t.Context(), registry.Session{SessionID: "s", ModelID: "m"}),
		c.ReportUsage(t.Context(), "r", registry.Usage{SessionID: "s", TotalTokens: 7}))
	if err != nil {
		t.Fatal(err)
	}
	if u, err := c.Usage(t.Context(), "s"); err != nil || u != (registry.Usage{SessionID: "s", TotalTokens: 7}) {
		t.Errorf("%+v, %v", u, err)
	}
}

func TestTokensThatMoveToAnotherResponseCountOnce(t *testing.T) {
	update := &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_NODE_UPDATED, NodeId: "whole", NodeType: pb.NodeType_NODE_TYPE_RESPONSE}
	whole := &pb.Node{Recording: &pb.Recording{Call: &pb.ModelCall{}}, NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
		TokenUsage: &pb.TokenUsage{PromptTokens: 3, TotalTokens: 3},
		Metadata:   &pb.ResponseMetadata{Custom: map[string]string{"replaces_response_id": "half"}},
	}}}
	for _, c := range []struct {
		name string
		half *pb.Event
		want int64
	}{
		{"reported in another session", answered("half", "other"), 3},
		{"deleted before its report", node(pb.NodeType_NODE_TYPE_RESPONSE, "half", "other", nil), 6},
	} {
		client := connect(t, &wire{handler: serve(t)})
		sync := registry.NewSync(client, conversations{}, hclog.NewNullLogger())
		sync.ReadNode = func(string) (*pb.Node, *logpb.StoredEvent, error) {
			return whole, &logpb.StoredEvent{SessionId: "s", Detail: &logpb.EventDetail{}}, nil
		}
		events := []*pb.Event{answered("unrelated", "s"), c.half, {Type: update.Type, Payload: graph.EventPayload(update)}}
		for range 2 {
			if err := sync.Deliver(t.Context(), events); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := client.Usage(t.Context(), "s"); err != nil || got.TotalTokens != c.want {
			t.Errorf("%s: got %+v, %v, want %d tokens", c.name, got, err, c.want)
		}
	}
}
