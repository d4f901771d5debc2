package apitest

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

func (r *rig) rememberAbout(user, path, text string) *pb.Memory {
	r.t.Helper()
	put := putAt(path, text)
	put.Metadata = map[string]string{"user": user}
	return r.putMemory(put)
}

func TestMemoriesPassPlugins(t *testing.T) {
	t.Parallel()
	r, source := start(t, maskingHost(t)), start(t)
	r.remember("k", `{"to": "`+dave+`"}`)
	_, err := r.memories().Put(r.ctx(), putAt("k", "forbidden"))
	wantRefusal(t, err, codes.InvalidArgument, "PLUGIN_REFUSED", "not allowed")
	_, err = r.memories().Put(r.ctx(), putAt(dave+"/k", "x"))
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "key")
	source.rememberAbout(dave, "imported", "write to "+dave)
	r.take(source.lines())
	r.take(source.lines())
	r.wantMemories(&pb.ListMemoriesRequest{}, `{"to": "[mail]"}`, "write to [mail]")
	if n := r.logged(dave); n > 0 {
		t.Errorf("the log has the address %d times", n)
	}
	r.checkState()
}

func TestErasureCoversMemories(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	recorded := func(user string) *pb.RecordCallResponse {
		return f.record(obj{"session_key": txn.NewID(), "session_metadata": obj{"user": user}, "input": "q", "output": "a"})
	}
	deleteSession := func(id string) {
		must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	}
	live, archived, deleted, bob, gone := recorded(dave), recorded(dave), recorded(dave), recorded("bob"), recorded("eve")
	between := f.remember("zebra/between", "zebra", live.PromptId)
	f.remember("zebra/indirect", "zebra", between.Id)
	must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Id: between.Id}))
	f.remember("zebra/archived", "zebra", archived.ResponseId)
	f.remember("zebra/deleted", "zebra first", deleted.PromptId)
	f.remember("zebra/derived", "zebra", f.rememberAbout(dave, "zebra/masked", "zebra").Id)
	f.remember("zebra/session", "zebra", bob.SessionId)
	f.remember("zebra/gone", "zebra", gone.PromptId)
	f.rememberAbout("ann", "zebra/plain", "zebra")
	f.rememberAbout("kim", "kept", "kept")
	f.archiveNow(archived.SessionId)
	deleteSession(deleted.SessionId)
	deleteSession(gone.SessionId)
	f.remember("zebra/deleted", "zebra second", deleted.PromptId)
	backup := f.backUp()

	chunks, _ := f.exportAs(&pb.ExportRequest{MetadataKey: "user", MetadataValue: dave})
	if n := len(slices.DeleteFunc(chunks[0].Nodes, func(n *pb.Node) bool { return n.Type != memory.Type })); n != 5 {
		t.Errorf("the export of the subject has %d memories, want 5", n)
	}
	var receipts []receipt.Receipt
	for i, req := range []*pb.EraseRequest{eraseUser(dave), eraseUser("ann"), {SessionId: bob.SessionId}, {SessionId: gone.SessionId, DeletedBefore: true}} {
		if receipts = append(receipts, f.eraseNow(req)); receipts[i].Memories != []int64{5, 1, 1, 1}[i] {
			t.Errorf("%v erased %d memories", req, receipts[i].Memories)
		}
	}
	restored, _ := restoreWith(t, backup, receipts)
	for _, g := range []*forgetful{f, restored} {
		g.wantMemories(&pb.ListMemoriesRequest{}, "kept")
		if found := g.remains("zebra"); len(found) > 0 {
			t.Errorf("left: %v", found)
		}
		g.checkState()
	}
	if _, err := f.memories().Put(f.ctx(), putAt("k", "too late", live.SessionId)); status.Code(err) != codes.NotFound || f.logged("too late") > 0 {
		t.Errorf("a put from an erased session: %v", err)
	}
}

func TestAMemoryFollowsItsSourceIntoAMergedSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	from, into := f.session().Id, f.session().Id
	f.remember("k", "zebra", f.prompt(from, "q").Id)
	merge := &logpb.RecordWrite{Operation: &logpb.RecordWrite_Rearrange{Rearrange: &logpb.Rearrange{SessionId: into, FromSessionId: from}}}
	if _, err := f.server.Engine.ProposeInternal(t.Context(), 1, txn.WriteRecords(&logpb.WriteRecords{Writes: []*logpb.RecordWrite{merge}})); err != nil {
		t.Fatal(err)
	}
	f.eraseNow(&pb.EraseRequest{SessionId: into})
	f.wantMemories(&pb.ListMemoriesRequest{})
}

//test:norace
func TestMemoriesSurviveExportAndImport(t *testing.T) {
	t.Parallel()
	source, other := start(t), startOtherCluster(t, fsm.FeatureLevel)
	old := source.remember("n/k", `{"n": 12345678901234567890123}`, source.turn("s", "q", "a:a").PromptId)
	current := source.putMemory(&pb.PutMemoryRequest{Namespace: old.Namespace, Key: "k", Text: strings.Repeat("x", 1_000_000), Supersedes: old.Id, TtlSeconds: 1e9})
	other.take(source.lines())
	other.take(source.lines())
	if got := must[*pb.Memory](t)(other.memories().Get(other.ctx(), memoryAt("n/k"))); !proto.Equal(got, current) || !slices.Equal(source.lines(), other.lines()) {
		t.Error("the import differs")
	}
	other.checkState()
	taken := start(t)
	taken.remember("n/k", "mine")
	if _, err := taken.importChunks(&pb.ImportRequest{Nodes: source.nodesOf(memory.Type)}); status.Code(err) != codes.AlreadyExists {
		t.Errorf("an import onto a key in use: %v", err)
	}
	impostor := agentChunk("a")
	impostor.Nodes[0].Recording = &pb.Recording{Keys: [][]byte{graph.MemoryKey(nil, "k", false)}}
	must[*pb.ImportResponse](t)(taken.importChunks(impostor))
	if _, err := taken.memories().Put(taken.ctx(), putAt("k", "x")); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a put onto the key of an imported agent: %v", err)
	}
}

func TestPinsSurviveAnImport(t *testing.T) {
	t.Parallel()
	source, current := start(t), startOtherCluster(t, fsm.FeatureLevel)
	put := putAt("n/k", "Is vegan")
	put.Pinned = new(true)
	source.putMemory(put)
	current.take(source.lines())
	current.wantRecalled(&pb.RecallRequest{Q: "weather"}, "memory: Is vegan")
}

func TestRecallAppliesBothFiltersToMaskedEntries(t *testing.T) {
	t.Parallel()
	r := start(t, maskingHost(t))
	r.rememberAbout(dave, "shop/dave", "locker of Dave")
	r.rememberAbout("bob", "shop/bob", "locker of Bob")
	r.remember("shop/all", "locker rules")
	for user, own := range map[string]string{dave: "memory: locker of Dave", "bob": "memory: locker of Bob"} {
		r.wantRecalled(&pb.RecallRequest{Namespace: []string{"shop"}, Metadata: map[string]string{"user": user}, Fill: true}, "memory: locker rules", own)
	}
	r.wantRecalled(&pb.RecallRequest{Q: "locker", Namespace: []string{"shop"}, Metadata: map[string]string{"user": "eve@example.com"}}, "memory: locker rules")
}

func TestOriginalCallsDoNotSeeMemories(t *testing.T) {
	t.Parallel()
	r := start(t)
	source := r.prompt(r.session().Id, "q").Id
	seen := func() (nodes, edges, events int) {
		snap := r.log.Machine.Store().Snapshot()
		defer snap.Close()
		for e, err := range snap.Events(1, store.EventKey{}, 0) {
			if err != nil {
				t.Fatal(err)
			}
			if !graph.IsOptIn(e.Type) {
				events++
			}
		}
		return len(must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{})).Nodes),
			len(must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{NodeId: source, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum()})).Edges), events
	}
	nodes, edges, events := seen()
	m := r.remember("k", "x", source)
	if n, e, v := seen(); n != nodes || e != edges || v != events {
		t.Errorf("a memory adds %d nodes, %d edges and %d events", n-nodes, e-edges, v-events)
	}
	if got := r.nodesOf(memory.Type); len(got) != 1 || !proto.Equal(stored.Memory(got[0]), m) {
		t.Errorf("a query by type returns %v", got)
	}
}

func TestMemoriesBelongToTheirTenant(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", &pb.TenantQuotas{StoredBytes: proto.Int64(1000)})
	acme := r.sending("memory-graph-tenant", "acme")
	r.remember("n/k", "zebra of default")
	acme.remember("n/k", "zebra of acme")
	acme.wantMemories(&pb.ListMemoriesRequest{}, "zebra of acme")
	r.wantRecalled(&pb.RecallRequest{Q: "zebra"}, "memory: zebra of default")
	_, err := acme.memories().Put(acme.ctx(), putAt("n/k", strings.Repeat("x", 1000)))
	wantRefusal(t, err, codes.ResourceExhausted, "QUOTA_STORED_BYTES", "acme")
}
