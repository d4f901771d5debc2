package embedding

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
)

// find returns the texts of the hits.
func (r *jobRig) find(req *pb.SearchRequest) (texts []string) {
	for _, hit := range txntest.Must(r.searches.Search(r.t.Context(), req))(r.t).Hits {
		n := hit.Node
		texts = append(texts, n.GetPrompt().GetContent()+n.GetResponse().GetContent()+n.GetToolInvocation().GetResult())
	}
	return texts
}

func (r *jobRig) recall(user, question string) (texts []string) {
	for _, item := range txntest.Must(r.memories.Recall(r.t.Context(), &pb.RecallRequest{User: user, Q: question}))(r.t).Items {
		texts = append(texts, item.Text)
	}
	return texts
}

func TestAMessageAndItsAnswerAreFoundByMeaning(t *testing.T) {
	r := newJobRig(t)
	r.Record(chat("ada", "old dog", "walk slowly"))
	r.Record(chat("ada", "tax return", "file early"))
	r.Record(chat("bob", "new car", "drive safely"))
	r.work()
	for name, c := range map[string]struct {
		req  *pb.SearchRequest
		want []string
	}{
		"all":          {&pb.SearchRequest{}, []string{"old dog", "walk slowly"}},
		"her own":      {&pb.SearchRequest{User: "ada"}, []string{"old dog", "walk slowly"}},
		"another user": {&pb.SearchRequest{User: "bob"}, nil},
		"answers":      {&pb.SearchRequest{Types: []pb.NodeType{stored.ResponseType}}, []string{"walk slowly"}},
		"matches only": {&pb.SearchRequest{MatchesOnly: true}, []string{"old dog"}},
		"words only":   {&pb.SearchRequest{WordsOnly: true}, nil},
	} {
		c.req.Q = "puppy"
		if got := slices.Sorted(slices.Values(r.find(c.req))); !slices.Equal(got, c.want) {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
	}
}

func TestASimilarPromptDoesNotDisplaceTheTextThatAQueryQuotes(t *testing.T) {
	const text = "connection refused upstream"
	withTool := chat("ada", "", "sorry")
	withTool["input"] = calltest.Say("get orders", calltest.CallsTools("a"), calltest.ToolResult("a", text))
	for name, call := range map[string]obj{
		"a tool result":             withTool,
		"an answer":                 chat("ada", "get orders", text),
		"a prompt without a user":   chat("", text, "sorry"),
		"a prompt without a vector": chat("ada", text+" ☹", "sorry"),
	} {
		r := newJobRig(t)
		r.Record(call)
		r.Record(chat("ada", "connection refused", "try later"))
		r.work()
		for _, q := range []string{text, text + " 5432", "my " + text, text + "?"} {
			if got := r.find(&pb.SearchRequest{Q: q}); !strings.HasPrefix(got[0], text) {
				t.Errorf("%s: %q finds %q", name, q, got)
			}
		}
	}
}

func TestAVectorRecallsNothingThatIsWithheld(t *testing.T) {
	r := newJobRig(t)
	said := r.Record(chat("ada", "old dog", "an old dog walks slowly"))
	r.Record(chat("bob", "his dog", "nice"))
	r.work()
	if got := r.recall("ada", "puppy"); !slices.Equal(got, []string{"old dog"}) {
		t.Fatalf("recalled %q", got)
	}
	fact := r.remember("has an old dog", said.PromptId)
	txntest.Must(r.memories.Delete(t.Context(), &pb.MemoryRef{Id: fact.Id}))(t)
	r.work()
	for _, user := range []string{"ada", "cleo", ""} {
		if got := r.recall(user, "puppy"); len(got) > 0 {
			t.Errorf("the user %q recalls %q", user, got)
		}
	}
}

func TestAQueryIsEmbeddedOnceAndOnlyIfItsScopeHasVectors(t *testing.T) {
	r := newJobRig(t)
	r.Record(chat("", "old dog", "nice"))
	r.Record(chat("ada", "old dog", "nice"))
	r.remember("has a cat")
	r.work()
	r.model.texts = nil
	r.find(&pb.SearchRequest{Q: "dog", User: "bob"})
	r.find(&pb.SearchRequest{Q: "dog", Types: []pb.NodeType{stored.ToolType}})
	r.recall("", "dog")
	r.recall("ada", `What about my "puppy"? `)
	if len(r.model.texts) != 1 {
		t.Errorf("embedded %q", r.model.texts)
	}
}

// BenchmarkWholeTenant compares a query with as many random vectors as a search reads, in a store on disk.
func BenchmarkWholeTenant(b *testing.B) {
	const rowsPerCommit = 10_000
	client := newWordClient(b, &wordEncoder{})
	rows := txntest.Must(store.OpenPebble(b.TempDir(), store.Options{}))(b)
	b.Cleanup(func() { txntest.Must(0, rows.Close())(b) })
	random := rand.NewChaCha8([32]byte{})
	for first := 1; first <= MaxCompared; first += rowsPerCommit {
		batch := rows.Begin()
		for at := first; at < first+rowsPerCommit; at++ {
			v := store.Vector{Position: graph.Position(at), Model: client.model, Values: make([]byte, minilm.Dimensions)}
			txntest.Must(random.Read(v.Values))(b)
			batch.Tx(graph.DefaultTenant).PutVector(v)
		}
		txntest.Must(0, batch.Commit())(b)
	}
	txntest.Must(0, rows.Flush())(b)
	query := txntest.Must(client.Query(b.Context(), "a few words", false))(b)
	snapshot := rows.Snapshot()
	defer snapshot.Close()
	admitsAll := func(graph.Position) (bool, error) { return true, nil }
	before := readCPUTimes().own
	for b.Loop() {
		scores, _, err := query.Scores(snapshot.View(graph.DefaultTenant), nil, admitsAll)
		if err != nil || len(scores.Matches)+len(scores.Boosts) != maxScored {
			b.Fatalf("got %d scores, %v", len(scores.Boosts), err)
		}
	}
	b.ReportMetric(float64((readCPUTimes().own-before).Milliseconds())/float64(b.N), "cpu-ms")
}
