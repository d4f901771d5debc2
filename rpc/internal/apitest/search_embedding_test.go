package apitest

import (
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// A fakeEmbedder is an embedding endpoint with no model: each word is one dimension, which synonyms share.
type fakeEmbedder struct {
	*httptest.Server
	mu sync.Mutex
	// outage is the status of every reply, if it is not 0.
	outage int
	// embedded are the texts of the successful requests.
	embedded []string
	// shared are further dimensions that all vectors have in common.
	shared []float64
}

func newFakeEmbedder(t *testing.T) *fakeEmbedder {
	f := &fakeEmbedder{}
	f.Server = httptest.NewServer(f)
	fixture.CleanUp(t, f.Close)
	return f
}

func (f *fakeEmbedder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var req struct{ Input []string }
	status := f.outage
	if json.NewDecoder(r.Body).Decode(&req) != nil || r.URL.Path != "/v1/embeddings" || r.Header.Get("Authorization") != "Bearer key" {
		status = http.StatusUnauthorized
	}
	var data []obj
	for i, text := range slices.Backward(req.Input) {
		if strings.Contains(text, "poison") || len(text) > 1000 {
			status = http.StatusBadRequest
		} else if strings.Contains(text, "crash") {
			status = http.StatusInternalServerError
		}
		vector := make([]float64, 512)
		for word := range strings.FieldsSeq(strings.NewReplacer("puppy", "dog", "kitten", "cat").Replace(text)) {
			h := fnv.New32a()
			_, _ = h.Write([]byte(word))
			vector[h.Sum32()%512] -= 0.01
		}
		for _, x := range f.shared {
			vector = append(vector, x*math.Sqrt(float64(len(strings.Fields(text)))))
		}
		data = append(data, obj{"index": i, "embedding": vector})
	}
	if status != 0 {
		http.Error(w, "internal detail", status)
		return
	}
	f.embedded = append(f.embedded, req.Input...)
	_ = json.NewEncoder(w).Encode(obj{"data": data}) // the client may be gone
}

func (f *fakeEmbedder) setOutage(status int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.outage = status
}

func (f *fakeEmbedder) count(text string) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, embedded := range f.embedded {
		if embedded == text {
			n++
		}
	}
	return n
}

func (f *fakeEmbedder) model(name string) func(*rpc.Config) {
	key, _ := outbound.NewKey("key")
	return func(c *rpc.Config) {
		c.Embedding = rpc.EmbeddingConfig{URL: f.URL + "/v1", Key: key, Model: name, BatchSize: 4, MinSimilarity: 0.4}
	}
}

// runEmbedding runs the job as a leader would, until stop is called or the test ends.
func (r *rig) runEmbedding() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.server.RunEmbedding(ctx) })
	stop = func() { cancel(); running.Wait() }
	fixture.CleanUp(r.t, stop)
	return stop
}

// awaitVectors waits until the default tenant has so many vectors of a model, and so many refused texts, and no others.
func (r *rig) awaitVectors(model string, vectors, refused int) {
	r.t.Helper()
	for timeout := time.After(time.Minute); ; {
		changed, snap := r.log.Machine.Changed(), r.log.Machine.Store().Snapshot()
		var got [3]int
		err := snap.View(graph.DefaultTenant).Vectors(func(v store.Vector) bool {
			switch {
			case v.Model != graph.EmbeddingDigest(model):
				got[2]++
			case len(v.Values) == 0:
				got[1]++
			default:
				got[0]++
			}
			return true
		})
		snap.Close()
		if err == nil && got == [3]int{vectors, refused} {
			r.checkState()
			return
		}
		select {
		case <-changed:
		case <-timeout:
			r.t.Fatalf("vectors, refused texts and vectors of other models: got %v (%v), want %d, %d and 0", got, err, vectors, refused)
		}
	}
}

// checkRecordsLoad loads the records of a backup, which fails unless they give the same digest.
func (r *rig) checkRecordsLoad() {
	r.t.Helper()
	snap, restored := r.log.Machine.Store().Snapshot(), store.OpenMemory()
	defer snap.Close()
	load := must[*store.Load](r.t)(restored.Load())
	err := errors.Join(snap.Records(load.Put), load.Check())
	load.Close()
	if err := errors.Join(err, restored.Close()); err != nil {
		r.t.Error(err)
	}
}

func (r *rig) setPromptText(id, text string) {
	r.t.Helper()
	must[*pb.Node](r.t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: &pb.Node{Id: id, NodeData: &pb.Node_Prompt{
		Prompt: &pb.PromptNode{SessionId: r.nodeByID(id).SessionId, Content: text},
	}}}))
}

func TestVectorsFollowTheirNodes(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"))
	session := r.session().Id
	var prompts []string
	for _, text := range []string{"one", "poison", "two", "crash", strings.Repeat("long ", 1000), "three", "four"} {
		prompts = append(prompts, r.prompt(session, text).Id)
	}
	r.response(prompts[0], " ")
	stop := r.runEmbedding()
	r.awaitVectors("a", 5, 2)
	r.turn("k", "s:rules", "five", "a:six")
	r.setPromptText(prompts[1], "healed")
	r.setPromptText(prompts[2], "two")
	r.awaitVectors("a", 8, 1)

	stop()
	r.setPromptText(prompts[0], "changed without a leader")
	must[*emptypb.Empty](t)(r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: prompts[5]}))
	r.awaitVectors("a", 6, 1)
	stop = r.runEmbedding()
	r.awaitVectors("a", 7, 1)
	if two, rules := f.count("two"), f.count("rules"); two != 1 || rules != 0 {
		t.Errorf("an unchanged text was embedded %d times and a system prompt %d times, want 1 and 0", two, rules)
	}

	stop()
	if err := r.server.Close(); err != nil {
		t.Fatal(err)
	}
	r = startOn(t, r.log, f.model("b"))
	r.runEmbedding()
	r.awaitVectors("b", 7, 1)
	r.checkRecordsLoad()
	must[*emptypb.Empty](t)(r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: session}))
	r.awaitVectors("b", 2, 0)
}

func TestAnEndpointThatRefusesEverythingLosesNoText(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	f.setOutage(http.StatusNotFound) // an unknown model
	r := start(t, f.model("a"))
	r.prompt(r.session().Id, "one")
	failed := make(chan error, 100)
	r.server.Embedding.OnBatch = func(_ int, _ time.Duration, err error) { failed <- err }
	r.runEmbedding()
	if err := <-failed; err == nil {
		t.Error("the batch has not failed")
	}
	f.setOutage(0)
	r.awaitVectors("a", 1, 0)
}

func TestVectorsLeaveWithAnArchivedSessionAndComeBack(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t, newFakeEmbedder(t).model("a"))
	a.runEmbedding()
	id := a.turn("k", "one", "a:two").SessionId
	a.awaitVectors("a", 2, 0)
	a.archiveNow(id)
	a.awaitVectors("a", 0, 0)
	a.restoreNow(id)
	a.awaitVectors("a", 2, 0)
}

func TestSearchWithVectors(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"))
	r.runEmbedding()
	quiet, busy := r.session().Id, r.session().Id
	r.prompt(quiet, "my old dog")
	r.prompt(r.session().Id, "the cat sat on a mat and slept there all day long")
	want := func(req *pb.SearchRequest, warnings int, texts ...string) {
		t.Helper()
		reply := must[*pb.SearchResponse](t)(graphgrpc.NewSearchServiceClient(r.conn).Search(r.ctx(), req))
		var got []string
		for _, hit := range reply.Hits {
			if got = append(got, hit.Node.GetPrompt().GetContent()); (hit.Signals["vector"] > 0) == (warnings > 0) {
				t.Errorf("%v: signals are %v", req, hit.Signals)
			}
		}
		if !slices.Equal(got, texts) || len(reply.Warnings) != warnings || strings.Contains(strings.Join(reply.Warnings, ""), "internal detail") {
			t.Errorf("%v: got %q with warnings %q, want %q with %d", req, got, reply.Warnings, texts, warnings)
		}
	}
	r.awaitVectors("a", 2, 0)
	want(&pb.SearchRequest{Q: "puppy"}, 0, "my old dog")
	want(&pb.SearchRequest{Q: "puppy", WordsOnly: true}, 0)
	want(&pb.SearchRequest{Q: "puppy -old"}, 0)
	want(&pb.SearchRequest{Q: "xyzzy"}, 0)
	want(&pb.SearchRequest{Q: "kitten"}, 0) // below the floor
	want(&pb.SearchRequest{Q: "cat"}, 0, "the cat sat on a mat and slept there all day long")

	// Closer nodes that a filter excludes do not crowd out one that it admits.
	after := r.prompt(quiet, "a big dog").Timestamp
	question := r.prompt(busy, "which?").Id
	for range 70 {
		r.response(question, "dog")
	}
	r.awaitVectors("a", 74, 0)
	want(&pb.SearchRequest{Q: "puppy", After: after, Types: []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT}}, 0, "a big dog")
	want(&pb.SearchRequest{Q: "puppy", After: after, SessionId: quiet}, 0, "a big dog")

	f.setOutage(http.StatusServiceUnavailable)
	want(&pb.SearchRequest{Q: "cat"}, 1, "the cat sat on a mat and slept there all day long")
}

func TestTheTextOfASuspendedTenantWaits(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"))
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	acme.prompt(acme.session().Id, "dog of acme")
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(true)})
	batches := make(chan error, 100)
	r.server.Embedding.OnBatch = func(_ int, _ time.Duration, err error) { batches <- err }
	r.runEmbedding()
	for _, text := range []string{"one", "two"} { // the second comes after a round over all tenants
		r.prompt(r.session().Id, text)
		if err := <-batches; err != nil || f.count("dog of acme") != 0 {
			t.Fatalf("batch: %v; the suspended tenant's text was sent %d times", err, f.count("dog of acme"))
		}
	}
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(false)})
	if err := <-batches; err != nil {
		t.Fatal(err)
	}
	for tenant, want := range map[*rig]int{r: 0, acme: 1} {
		reply := must[*pb.SearchResponse](t)(graphgrpc.NewSearchServiceClient(tenant.conn).Search(tenant.ctx(), &pb.SearchRequest{Q: "puppy"}))
		if len(reply.Hits) != want {
			t.Errorf("got %v, want %d hits", reply.Hits, want)
		}
	}
}

func TestRecallAdaptsToTheModelAndReportsAChangeOfSize(t *testing.T) {
	t.Parallel()
	for _, shared := range []float64{0, 0.03} { // with the second, unrelated texts have a cosine of 0.9
		f := newFakeEmbedder(t)
		f.shared = []float64{shared}
		r := start(t, f.model("a"), func(c *rpc.Config) { c.Embedding.CalibrateRecall = true })
		r.runEmbedding()
		r.remember("n/", "old dog")
		r.remember("n/", "sister manages our bank branch, reference ZK4471.")
		r.sayAs("ada", "k", "violin lessons every tuesday since last spring")
		r.awaitVectors("a", 4, 0)
		r.wantRecalled(&pb.RecallRequest{Q: "puppy"}, "memory: old dog")
		r.wantRecalled(&pb.RecallRequest{Q: "how do I rebase my git branch after pushing"})
		r.wantRecalled(&pb.RecallRequest{Q: "please cancel ZK4471 immediately"}, "memory: sister manages our bank branch, reference ZK4471.")
		problem := func() string {
			return must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{CheckVectors: true})).VectorProblem
		}
		before := problem()
		f.mu.Lock()
		f.shared = nil
		f.mu.Unlock()
		reply := r.wantRecalled(&pb.RecallRequest{Q: "dog"}, "memory: old dog")
		if after := problem(); before != "" || !strings.Contains(after, "from 513 to 512") || !slices.Contains(reply.Warnings, after) {
			t.Errorf("the problem is %q and then %q, and the warnings are %q", before, after, reply.Warnings)
		}
	}
}
