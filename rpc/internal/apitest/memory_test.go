package apitest

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// memoryAt reads "namespace/…/key".
func memoryAt(path string) *pb.MemoryRef {
	parts := strings.Split(path, "/")
	return &pb.MemoryRef{Namespace: parts[:len(parts)-1], Key: parts[len(parts)-1]}
}

func TestTwentyWritersOfAMemoryLoseNoUpdate(t *testing.T) {
	t.Parallel()
	const writers, rounds = 20, 3
	nodes := startNodes(t, 3)
	increment := func(r *rig) error {
		found, err := r.memories().BatchGet(r.ctx(), &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{memoryAt("n/a"), memoryAt("n/b")}})
		if err != nil {
			return err
		}
		batch, old := &pb.BatchMemoriesRequest{}, append(found.Memories, nil, nil)
		for i, path := range []string{"n/a", "n/b"} {
			put := putAt(path, old[i].GetText()+"x")
			put.IfVersion, batch.Puts = proto.Int64(old[i].GetVersion()), append(batch.Puts, put)
		}
		_, err = r.memories().Batch(r.ctx(), batch)
		return err
	}
	var running sync.WaitGroup
	for i := range writers {
		running.Go(func() {
			r := nodes[i%len(nodes)]
			for done := 0; done < rounds; {
				_, blind := r.memories().Put(r.ctx(), putAt("blind/k", "v"))
				_, repeated := r.memories().Put(r.ctx(), putAt("once/", "the same fact"))
				err := increment(r)
				if blind != nil || repeated != nil || err != nil && fixture.InfoOf(err).GetReason() != "MEMORY_CHANGED" {
					t.Errorf("writer %d: %v, %v, %v", i, blind, repeated, err)
					return
				} else if err == nil {
					done++
				}
			}
		})
	}
	running.Wait()
	all := strings.Repeat("x", writers*rounds)
	nodes[0].wantMemories(&pb.ListMemoriesRequest{}, "v", "the same fact", all, all)
	nodes[0].checkState()
}

func TestSupersededMemoriesAreSkippedUnlessAskedFor(t *testing.T) {
	t.Parallel()
	r := start(t)
	old := r.remember("u/drink", "drinks tea")
	correction := putAt("u/drink", "drinks coffee")
	correction.Supersedes = old.Id
	next := r.putMemory(correction)
	_, err := r.memories().Put(r.ctx(), correction)
	wantRefusal(t, err, codes.Aborted, "MEMORY_CHANGED", next.Id)
	r.wantMemories(&pb.ListMemoriesRequest{}, "drinks coffee")
	r.wantMemories(&pb.ListMemoriesRequest{Q: "tea"})
	r.wantMemories(&pb.ListMemoriesRequest{Q: "tea", IncludeSuperseded: true}, "drinks tea")
	if hits := must[*pb.SearchResponse](t)(graphgrpc.NewSearchServiceClient(r.conn).Search(r.ctx(), &pb.SearchRequest{Q: "drinks"})).Hits; len(hits) != 1 || hits[0].Node.Id != next.Id {
		t.Errorf("search finds %v", hits)
	}
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: next.Id}, false, "supersedes u/drinkdrinks tea")
	r.checkState()
	must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), memoryAt("u/drink")))
	if rows := r.recordedRows(); len(rows) > 0 {
		t.Errorf("left: %v", rows)
	}
}

func TestTheServerDeletesExpiredMemories(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.putMemory(&pb.PutMemoryRequest{Key: "gone", Text: "x", TtlSeconds: 60})
	r.remember("kept", "y")
	r.log.Set(func() { r.log.Stamp += int64(time.Hour) })
	if err := r.server.Expire(t.Context()); err != nil || len(r.nodesOf(memory.Type)) != 1 {
		t.Errorf("after the expiry: %v, %v", r.nodesOf(memory.Type), err)
	}
}

func (r *rig) wantRecalled(req *pb.RecallRequest, want ...string) *pb.RecallResponse {
	r.t.Helper()
	reply := must[*pb.RecallResponse](r.t)(r.memories().Recall(r.ctx(), req))
	var got []string
	for _, item := range reply.Items {
		got = append(got, item.Kind+": "+item.Text)
	}
	if diff := cmp.Diff(want, got); diff != "" || (reply.Text == "") != (len(want) == 0) {
		r.t.Errorf("recall %v gives %q (-want +got):\n%s", req, reply.Text, diff)
	}
	return reply
}

func TestRecallLeadsToProvenance(t *testing.T) {
	t.Parallel()
	r := start(t)
	ada := map[string]string{"user": "ada"}
	recorded := r.record(obj{"session_key": "first", "session_metadata": ada, "input": "I am allergic to peanuts", "output": "Noted."})
	fact := r.remember("u/ada/", "Ada has a peanut allergy", recorded.PromptId)
	r.remember("u/bob/", "Bob loves peanuts")
	r.record(obj{"session_key": "bob", "input": "More peanuts please", "output": "Sure."})
	question := &pb.RecallRequest{Q: `Am I -allergic to "the peanuts"?`, Namespace: fact.Namespace, Metadata: ada}
	want := []string{"memory: Ada has a peanut allergy", "user: I am allergic to peanuts", "assistant: Noted."}
	recalled := r.wantRecalled(question, want...)
	r.wantRecalled(&pb.RecallRequest{Q: "peanuts", Namespace: fact.Namespace}, want[0])
	r.wantRecalled(&pb.RecallRequest{Q: "peanuts", Namespace: fact.Namespace, Metadata: ada, ExcludeSession: "first"}, want[0])
	r.wantRecalled(&pb.RecallRequest{Q: "How do I rotate a certificate?"})
	r.wantRecalled(&pb.RecallRequest{Q: "I am"})

	answer := r.record(obj{"session_key": "second", "session_metadata": ada, "memory_ids": recalled.MemoryIds[:1], "input": recalled.Text + "\nA snack?", "output": "Fruit."})
	r.record(obj{"session_key": "third", "session_metadata": ada, "memory_ids": recalled.MemoryIds[:1], "input": "Known: " + fact.Text + ". Lunch?", "output": "Soup."})
	r.wantRecalled(question, want...)
	for _, text := range []string{" Ada has a  peanut allergy\n", recalled.Text + fact.Text} {
		if again := r.remember("u/ada/", text); again.Id != fact.Id {
			t.Errorf("%q is stored again", text)
		}
	}
	_, err := r.memories().Put(r.ctx(), putAt("u/ada/", recalled.Text))
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "text")

	r.wantProvenance(&pb.ProvenanceRequest{NodeId: recorded.PromptId, Direction: "downstream", RecordedOnly: true}, false,
		"saw Noted.", "responds_to Noted.", "references Fruit.", "derived_from u/ada"+fact.Text, "recalled Soup.", "recalled Fruit.")
	r.remember("u/ada/"+fact.Key, "Ada has no allergy", recorded.PromptId)
	edges := r.provenance(&pb.ProvenanceRequest{NodeId: answer.ResponseId}).Edges
	i := slices.IndexFunc(edges, func(e *pb.ProvenanceEdge) bool { return e.ToNodeId == fact.Id })
	derived := slices.ContainsFunc(edges, func(e *pb.ProvenanceEdge) bool { return e.FromNodeId == fact.Id && e.ToNodeId == recorded.PromptId })
	if i < 0 || edges[i].Properties["updated_since"] != "true" || edges[i].Properties["seen"] != fact.Text || !derived {
		t.Errorf("upstream of the answer: %v", edges)
	}
	r.checkState()
}

func TestRecallWithVectors(t *testing.T) {
	t.Parallel()
	r := start(t, newFakeEmbedder(t).model("a"))
	r.runEmbedding()
	dog := r.remember("n/", "my old dog")
	r.remember("n/", "a mat")
	r.awaitVectors("a", 2, 0)
	r.wantRecalled(&pb.RecallRequest{Q: "puppy"}, "memory: my old dog")
	r.wantRecalled(&pb.RecallRequest{Q: "xyzzy"})
	must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), &pb.MemoryRef{Id: dog.Id}))
	r.checkState() // its vector is gone too
}

func TestRecallHasASimilarityFloorOfItsOwn(t *testing.T) {
	t.Parallel()
	const text = "one old dog sleeps under our kitchen table" // 0.35 from "puppy"
	r := start(t, newFakeEmbedder(t).model("a"), func(c *rpc.Config) { c.Embedding.MinRecallSimilarity = 0.3 })
	r.runEmbedding()
	r.remember("n/", text)
	r.awaitVectors("a", 1, 0)
	r.wantRecalled(&pb.RecallRequest{Q: "puppy"}, "memory: "+text)
	r.wantMemories(&pb.ListMemoriesRequest{Q: "puppy"})
}

func TestMemoriesOverHTTP(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	const value = `"{\"n\": 123456789012345678901234567890, \"x\": 1.10}"`
	put := w.call("POST /v1/memories", `{"namespace": ["a/b", "c"], "key": "k", "if_version": 0, "json": `+value+`}`).want(200, value)
	w.call("POST /v1/memories", `{"namespace": ["a/b", "c"], "key": "k", "if_version": 0, "text": "x"}`).want(409, "MEMORY_CHANGED")
	w.call("GET /v1/memories/"+put.field("id"), "").want(200, value)
	w.call("GET /v1/memory?namespace=a%2Fb&namespace=c&key=k", "").want(200, value)
	w.call("GET /v1/memories?namespace=a%2Fb", "").want(200, value)
	w.call("GET /v1/recall?q=123456789012345678901234567890", "").want(200, put.field("id"))
	w.call("DELETE /v1/memory?namespace=a%2Fb&namespace=c&key=k&if_version="+put.field("version"), "").want(200)
	w.call("GET /v1/memories/"+put.field("id"), "").want(404)
}
