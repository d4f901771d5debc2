package quarantine_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A world is a graph, and beside it the dependencies that the test has made in it.
type world struct {
	*txntest.Graph
	t           testing.TB
	quarantines *quarantine.Service
	memories    *memory.Service
	chats       map[string]*chat
	// dependents maps a node, or the source of a document, to what depends on it. inferred has the inferred relations.
	dependents, inferred map[string][]string
	nodes, memoryIDs     []string
}

type chat struct {
	id       string
	messages []any
	nodes    []string
}

func newWorld(t testing.TB) *world {
	g := txntest.New(t, memory.Consumer(), quarantine.Consumer(), search.Consumer(derived.DefaultStepBytes))
	w := &world{Graph: g, t: t, chats: map[string]*chat{}, dependents: map[string][]string{}, inferred: map[string][]string{}}
	w.restart()
	return w
}

// restart drops all that is not stored.
func (w *world) restart() {
	w.quarantines = &quarantine.Service{Graph: w}
	searches := &search.Service{Graph: w, Clock: w.Clock, Progress: w.Indexer.Progress, Scanning: make(chan struct{}, 1)}
	w.memories = &memory.Service{Graph: w, Search: searches, Clock: w.Clock, Quarantines: w.quarantines}
}

func (w *world) refresh() { txntest.Must(0, w.quarantines.Refresh(w.t.Context()))(w.t) }

func (w *world) add(id string, sources ...string) string {
	w.nodes = append(w.nodes, id)
	for _, source := range sources {
		w.dependents[source] = append(w.dependents[source], id)
	}
	return id
}

// answer continues a conversation, with a document unless its source is empty.
func (w *world) answer(key, source string, recalled ...string) string {
	c := cmp.Or(w.chats[key], &chat{})
	say := func(role string) any {
		c.messages = append(c.messages, map[string]any{"role": role, "content": fmt.Sprint("tea ", role, len(w.nodes))})
		return c.messages[len(c.messages)-1]
	}
	say("user")
	fields := map[string]any{"session_key": key, "model": "m", "input": c.messages, "memory_ids": recalled}
	fields["output"] = say("assistant")
	req := &pb.RecordCallRequest{}
	txntest.Must(0, protojson.Unmarshal(txntest.Must(json.Marshal(fields))(w.t), req))(w.t)
	if source != "" {
		req.Documents = []*pb.Document{{Source: source, Text: fmt.Sprint("page ", len(w.nodes)%3)}}
	}
	reply := txntest.Must((&calls.Service{Graph: w}).RecordCall(w.t.Context(), req))(w.t)
	c.nodes = append(c.nodes, w.add(reply.PromptId))
	c.nodes = append(c.nodes, w.add(reply.ResponseId, slices.Concat(c.nodes, recalled, []string{source})...))
	c.id, w.chats[key] = reply.SessionId, c
	return reply.ResponseId
}

func (w *world) put(req *pb.PutMemoryRequest) string {
	req.Text = fmt.Sprint("tea fact", len(w.nodes))
	id := txntest.Must(w.memories.Put(w.t.Context(), req))(w.t).Id
	w.memoryIDs = append(w.memoryIDs, id)
	return w.add(id, req.SourceIds...)
}

func (w *world) remember(sources ...string) string {
	return w.put(&pb.PutMemoryRequest{SourceIds: sources})
}

func (w *world) write(writes ...*logpb.RecordWrite) {
	for _, write := range writes {
		if n := write.GetCreate(); n != nil {
			txntest.Must(0, graph.CheckImport("node", n))(w.t) // it fills in the defaults
		}
	}
	txntest.Must(w.ProposeInternal(w.t.Context(), graph.DefaultTenant, txn.WriteRecords(&logpb.WriteRecords{Writes: writes})))(w.t)
}

// answerWithoutContext adds a turn to a conversation that has no recorded contexts, with a tool invocation.
func (w *world) answerWithoutContext(referenced string) {
	c := w.chats["plain"]
	if c == nil {
		c = &chat{id: txn.NewID()}
		w.chats["plain"] = c
		w.write(txn.Create(&pb.Node{Id: c.id, SessionId: c.id, Type: stored.SessionType, NodeData: &pb.Node_Session{Session: &pb.Session{Id: c.id}}}))
	}
	p, r, tool := txn.NewID(), txn.NewID(), txn.NewID()
	prompt := txn.Create(&pb.Node{Id: p, SessionId: c.id, Type: stored.PromptType,
		NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Id: p, SessionId: c.id, Content: "tea " + p}}})
	if len(c.nodes) > 0 {
		prompt.Follows = c.nodes[len(c.nodes)-3]
	}
	w.write(prompt,
		txn.Create(&pb.Node{Id: r, SessionId: c.id, Type: stored.ResponseType,
			NodeData: &pb.Node_Response{Response: &pb.ResponseNode{Id: r, PromptId: p, Content: "tea " + r, TokenUsage: &pb.TokenUsage{}}}}),
		txn.Create(&pb.Node{Id: tool, SessionId: c.id, Type: stored.ToolType,
			NodeData: &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{Id: tool, ResponseId: r, ToolName: "t", Status: "pending"}}}),
		reference(p, referenced))
	w.inferFrom(c, r)
	c.nodes = append(c.nodes, w.add(p, referenced), w.add(r, p), w.add(tool, r))
}

func reference(from, to string) *logpb.RecordWrite {
	edge := &pb.Edge{FromNodeId: from, ToNodeId: to, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
	return &logpb.RecordWrite{Operation: &logpb.RecordWrite_Link{Link: edge}}
}

func (w *world) inferFrom(c *chat, dependent string) {
	for _, id := range c.nodes {
		w.inferred[id] = append(w.inferred[id], dependent)
	}
}

func (w *world) grow(random *rand.Rand, steps int) {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range steps {
		key := pick("a", "b", "c", "d", "e")
		switch c, n := w.chats[key], random.IntN(10); {
		case c == nil || n < 2:
			w.answer(key, pick("", "", "bad.md", "good.md"))
		case n < 4 && len(w.memoryIDs) > 0:
			w.answer(key, "", pick(w.memoryIDs...))
		case n == 4:
			w.answer(pick("f", "g"), "", pick(c.nodes...))
		case n == 5:
			w.inferFrom(c, w.remember(c.id))
		case n < 8:
			w.answerWithoutContext(pick(c.nodes...))
		default:
			w.remember(pick(w.nodes...))
		}
	}
}

// plainWalk returns the nodes that some relations lead to from a start.
func (w *world) plainWalk(start string, relations ...map[string][]string) []string {
	seen := map[string]bool{}
	var visit func(string)
	visit = func(id string) {
		if seen[id] {
			return
		}
		seen[id] = true
		for _, relation := range relations {
			for _, next := range relation[id] {
				visit(next)
			}
		}
	}
	visit(start)
	return slices.DeleteFunc(slices.Clone(w.nodes), func(id string) bool { return !seen[id] })
}

func (w *world) create(req *pb.CreateQuarantineRequest) *pb.Quarantine {
	req.Reason = "wrong"
	return txntest.Must(w.quarantines.Create(w.t.Context(), req))(w.t)
}

// affected pages through a quarantine, and leaves out its documents.
func (w *world) affected(id string) (all, recorded []string) {
	for req := (&pb.GetQuarantineRequest{Id: id, Limit: 15}); ; {
		page := txntest.Must(w.quarantines.Get(w.t.Context(), req))(w.t)
		for _, n := range page.Nodes {
			if n.Node.Type == stored.DocumentType {
				continue
			}
			all = append(all, n.Node.Id)
			if !n.Inferred {
				recorded = append(recorded, n.Node.Id)
			}
		}
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return all, recorded
		}
	}
}

func (w *world) withheld() []string {
	reply := txntest.Must(w.quarantines.Check(w.t.Context(), &pb.CheckQuarantineRequest{NodeIds: w.nodes}))(w.t)
	return slices.Collect(maps.Keys(reply.QuarantineIds))
}

func (w *world) recall() (ids []string) {
	req := &pb.RecallRequest{Q: "tea", Limit: 100, MaxChars: 100_000, Fill: true, MinRelevance: new(0.0)}
	for _, item := range txntest.Must(w.memories.Recall(w.t.Context(), req))(w.t).Items {
		ids = append(ids, item.Id)
	}
	return ids
}

func (w *world) want(what string, got []string, want ...string) {
	w.t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		w.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func TestTheAffectedSetIsThatOfAPlainWalk(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w, random := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			w.grow(random, 15)
			req := &pb.CreateQuarantineRequest{Source: "bad.md"}
			if seed%2 == 0 {
				req = &pb.CreateQuarantineRequest{NodeId: w.nodes[random.IntN(len(w.nodes))]}
			}
			id, start := w.create(req).Id, req.Source+req.NodeId
			var all, recorded []string
			for range 4 {
				w.grow(random, 5)
				all, recorded = w.affected(id)
				w.want("affected", all, w.plainWalk(start, w.dependents, w.inferred)...)
				w.want("recorded", recorded, w.plainWalk(start, w.dependents)...)
				w.want("withheld", w.withheld(), all...)
				switch random.IntN(4) {
				case 0:
					w.restart()
				case 1, 2:
					w.refresh()
					w.want("withheld after a refresh", w.withheld(), all...)
				}
			}
			during := w.recall()
			txntest.Must(w.quarantines.Delete(t.Context(), &pb.DeleteQuarantineRequest{Id: id}))(t)
			lifted := w.recall()
			w.memories.Quarantines = nil
			if never := w.recall(); !slices.Equal(lifted, never) || len(lifted) < 30 || w.Count(stored.QuarantineType) > 0 {
				t.Errorf("after lifting: recalled %v, want %v and no quarantine node", lifted, never)
			}
			isAffected := func(id string) bool { return slices.Contains(all, id) }
			hasAffectedMemory := slices.ContainsFunc(w.memoryIDs, isAffected)
			w.want("recalled", during, slices.DeleteFunc(lifted, func(id string) bool {
				// Recall also leaves out the turns that stated an affected memory, and the answers that were given those.
				mayRepeatIt := hasAffectedMemory && !slices.Contains(w.memoryIDs, id) && !slices.Contains(during, id)
				return isAffected(id) || mayRepeatIt
			})...)
		})
	}
}

func TestAMemoryStaysWithheldWhenItsPathIsDeleted(t *testing.T) {
	w := newWorld(t)
	first := w.answer("a", "bad.md")
	before := w.remember(first)
	w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
	second := w.answer("b", "bad.md")
	txntest.Must(0, w.quarantines.Refresh(t.Context()))(t)
	after := w.remember(second)
	w.write(txn.Delete(first), txn.Delete(second))
	w.want("withheld", w.withheld(), before, after)
	w.restart()
	w.want("after a restart", w.withheld(), before, after)
}

func TestALateEdgeAffectsAnOlderAnswer(t *testing.T) {
	w := newWorld(t)
	bad, other := w.answer("a", "bad.md"), w.answer("b", "")
	fact := w.remember(other)
	w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
	w.write(reference(other, bad))
	w.want("withheld", w.withheld(), bad, other, fact)
	w.refresh()
	w.want("after a refresh", w.withheld(), bad, other, fact)
}

func TestARefreshFollowsMemoriesThatArePutAgain(t *testing.T) {
	w := newWorld(t)
	bad := w.remember()
	w.put(&pb.PutMemoryRequest{Key: "released", SourceIds: []string{bad}})
	spoiled := w.put(&pb.PutMemoryRequest{Key: "spoiled"})
	w.create(&pb.CreateQuarantineRequest{NodeId: bad})
	w.put(&pb.PutMemoryRequest{Key: "released"})
	w.put(&pb.PutMemoryRequest{Key: "spoiled", SourceIds: []string{bad}})
	answer := w.answer("a", "", spoiled)
	w.refresh()
	w.want("withheld", w.withheld(), bad, spoiled, answer)
	lists := w.Count(stored.QuarantineType)
	w.refresh()
	w.restart()
	w.refresh()
	w.want("after a restart", w.withheld(), bad, spoiled, answer)
	if got := w.Count(stored.QuarantineType); got != lists {
		t.Errorf("%d quarantine nodes after refreshes without a change, want %d", got, lists)
	}
}

func TestADocumentWithTheKeysOfAnotherClusterIsCovered(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWorld(t)
		w.answer("a", "")
		w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
		document := &pb.Node{Id: txn.NewID(), SessionId: w.chats["a"].id, Type: stored.DocumentType, Recording: &pb.Recording{
			Document: &pb.StoredDocument{Source: "bad.md"}, Keys: [][]byte{stored.PlainKey("foreign")},
		}}
		w.write(txn.Create(document))
		fact := w.remember(document.Id)
		answer := w.answer("b", "", fact)
		if restart {
			w.restart()
		}
		w.refresh()
		w.want("withheld", w.withheld(), fact, answer)
	}
}

func TestARefreshDoesNotGrowWithTheReach(t *testing.T) {
	allocations := func(sessions int) float64 {
		w := newWorld(t)
		for i := range sessions {
			w.answer(fmt.Sprint(i), "bad.md")
		}
		w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
		return testing.AllocsPerRun(3, func() {
			w.answer(txn.NewID(), "bad.md")
			w.refresh()
		})
	}
	if small, large := allocations(20), allocations(200); large > 2*small {
		t.Errorf("%.0f allocations with ten times the reach, against %.0f", large, small)
	}
}

func TestCorrectionsAreNotWithheld(t *testing.T) {
	w := newWorld(t)
	bad := w.remember()
	w.put(&pb.PutMemoryRequest{Key: "derived", SourceIds: []string{bad}})
	w.create(&pb.CreateQuarantineRequest{NodeId: bad})
	replaced := w.put(&pb.PutMemoryRequest{Key: "derived"})
	corrected := w.put(&pb.PutMemoryRequest{Supersedes: bad, SourceIds: []string{bad}})
	w.want("recalled", w.recall(), replaced, corrected)
	w.restart()
	w.want("after a restart", w.recall(), replaced, corrected)
}

func TestOnlyItsIDReadsAWithheldMemory(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	bad := w.put(&pb.PutMemoryRequest{Key: "k", Pinned: new(true)})
	w.create(&pb.CreateQuarantineRequest{NodeId: bad})
	w.want("recalled", w.recall())
	for _, req := range []*pb.ListMemoriesRequest{{}, {Q: "tea"}, {IncludeQuarantined: true}} {
		if got := txntest.Must(w.memories.List(ctx, req))(t).Memories; (len(got) == 1) != req.IncludeQuarantined {
			t.Errorf("list %v: got %v", req, got)
		}
	}
	txntest.Must(w.memories.Get(ctx, &pb.MemoryRef{Id: bad}))(t)
	_, err := w.memories.Get(ctx, &pb.MemoryRef{Key: "k"})
	w.WantRefusal(err, graph.NotFound, "")
	_, err = w.memories.Put(ctx, &pb.PutMemoryRequest{Key: "k", Text: "new", IfVersion: new(int64)})
	w.WantRefusal(err, graph.Precondition, "MEMORY_QUARANTINED")
}

func TestCreateCountsAndStoresOnce(t *testing.T) {
	w := newWorld(t)
	w.answer("b", "", w.remember(w.answer("a", "bad.md")))
	w.answer("b", "")
	w.remember(w.chats["a"].id)
	dry := w.create(&pb.CreateQuarantineRequest{Source: "bad.md", DryRun: true})
	want := &pb.AffectedCounts{Responses: 3, Memories: 1, Sessions: 2, Documents: 1}
	if !proto.Equal(dry.Affected, want) || !proto.Equal(dry.Inferred, &pb.AffectedCounts{Memories: 1}) || dry.Id != "" {
		t.Errorf("got %v, want %v and an inferred memory", dry, want)
	}
	w.want("after a dry run", w.withheld())
	req := &pb.CreateQuarantineRequest{NodeId: w.chats["b"].id, Reason: "hostile"}
	first := txntest.Must(w.quarantines.Create(w.Keyed("k"), req))(t)
	if again := txntest.Must(w.quarantines.Create(w.Keyed("k"), req))(t); !proto.Equal(first, again) {
		t.Errorf("the retry got %v, want %v", again, first)
	}
	w.answer("b", "")
	w.want("a session", w.withheld(), w.chats["b"].nodes...)
	for field, bad := range map[string]*pb.CreateQuarantineRequest{
		"node_id": {NodeId: first.Id, Reason: "r"}, "reason": {Source: "s"}, "limit": {Source: "s", DryRun: true, Limit: -1},
	} {
		_, err := w.quarantines.Create(t.Context(), bad)
		w.WantRefusal(err, graph.Invalid, field)
	}
}

func TestAQuarantineReachesMoreNodesThanWhy(t *testing.T) {
	w := newWorld(t)
	bad := w.answer("a", "bad.md")
	for range 700 {
		w.answerWithoutContext(bad)
	}
	w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
	w.want("withheld", w.withheld(), w.nodes[1:]...)
}

func BenchmarkQuarantine(b *testing.B) {
	for _, calls := range []int{1000, 10_000} {
		w := newWorld(b)
		for i := range calls {
			w.answer(fmt.Sprint(i/10), []string{"bad.md", "good.md"}[i/10%2])
		}
		run := func(name string, do func()) {
			b.Run(fmt.Sprintf("calls=%d/%s", calls, name), func(b *testing.B) {
				for b.Loop() {
					do()
				}
			})
		}
		w.recall() // waits for the index
		run("recall without", func() { w.recall() })
		run("walk", func() { w.create(&pb.CreateQuarantineRequest{Source: "bad.md", DryRun: true}) })
		w.create(&pb.CreateQuarantineRequest{Source: "bad.md"})
		run("recall with", func() { w.recall() })
	}
}
