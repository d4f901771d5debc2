package apitest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func TestErasedCallsAndSubjectsAreRefusedForADay(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	acme := f.forgetfulTwin("acme")
	before := f.server.cfg.Clock()
	byID := obj{"call_id": "c1", "input": "zebra", "output": "a", "session_metadata": obj{"user": dave}}
	byTrace := obj{"trace_id": "ab", "input": "zebra 2", "output": "b", "session_metadata": obj{"user": dave}}
	f.record(byID)
	f.archiveNow(f.record(byTrace).SessionId)
	f.eraseNow(eraseUser(dave))
	retries := map[string]obj{
		"the call with this id": byID, "a session of this trace": byTrace,
		"a subject of the session": {"session_key": "new", "input": "zebra 3", "start_time": before, "session_metadata": obj{"user": dave}},
	}
	for cause, call := range retries {
		_, err := f.tryRecord(call)
		wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", cause)
		acme.record(call)
	}
	f.wantCounts(0, 0, 0, 0)
	f.record(obj{"session_key": "reuses the id", "call_id": "c1", "input": "q", "output": "a"})
	f.record(obj{"session_key": "shares the trace", "trace_id": "ab", "input": "q", "output": "a"})
	f.record(obj{"input": "comes back later", "start_time": f.server.cfg.Clock(), "session_metadata": obj{"user": dave}})
	f.log.Set(func() { f.log.Stamp += int64(24 * time.Hour) })
	for _, call := range retries {
		f.record(call)
	}
}

func TestAnErasureTakesTheAnonymousSessionsOfItsTraces(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	for trace := range byte(2) {
		f.ingest(spans(chatSpan(trace+1, 3, 2, "zebra", "a:r"), keySpan(trace+1, 2, 1, "k")))
		f.ingest(spans(chatSpan(trace+1, 5, 4, "waits in trace "+strconv.Itoa(int(trace)), "a:r")))
	}
	f.ingest(spans(chatSpan(2, 7, 6, "of another", "a:r"), testSpan(2, 6, 1, obj{"session.id": "bob"})))
	f.eraseNow(&pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: "ann"})
	if len(f.remains("waits in trace 0")) > 0 || len(f.remains("waits in trace 1")) == 0 {
		t.Error("only the call in the trace with one conversation is the subject's")
	}
}

func TestAReceiptListsTheBackupsOfAMergedTrace(t *testing.T) {
	t.Parallel()
	f, repository := startForgetful(t), &listedBackups{}
	f.worker.Depot = repository
	take := func(name string) {
		now := f.worker.Graph.Now()
		repository.backups = append(repository.backups, erasure.Backup{Name: name, Lineage: now.Lineage, Revision: now.Revision, Taken: f.server.cfg.Clock()})
	}
	f.session()
	take("long before")
	f.log.Set(func() { f.log.Stamp += int64(2 * pending.TTL) })
	f.ingest(spans(chatSpan(1, 2, 1, "zebra", "a:r")))
	take("before the merge")
	f.ingest(spans(chatSpan(2, 2, 1, "q", "a:r"), keySpan(2, 1, 0, "k")), spans(keySpan(1, 1, 0, "k")))
	receipt := f.eraseNow(&pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: "ann"})
	if want := []string{"before the merge"}; !slices.Equal(receipt.Backups, want) {
		t.Errorf("the receipt lists %q, want %q", receipt.Backups, want)
	}
}

//test:norace
func TestSubjectsBeyondTheLimitsAreReported(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	for i := range subject.MaxValues + 2 {
		f.record(obj{"session_key": "crowd", "input": "q", "session_metadata": obj{"user": strconv.Itoa(i)}})
	}
	for i := range 260 {
		f.rememberAbout(strconv.Itoa(i), "shared/note", "text")
	}
	_, err := f.Erase(f.ctx(), eraseUser("257"))
	wantRefusal(t, err, codes.NotFound, "SUBJECT_MASKED", "2 sessions or memories cannot be matched")
	if r := f.eraseNow(eraseUser("3")); len(r.Sessions) != 1 || r.Memories != 1 || r.Unmatched != nil {
		t.Errorf("a subject within the limits: %+v", r)
	}
}

func TestMCPAdditionsOutliveTheirEntityAndCanBeDeleted(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	create := obj{"entities": []any{obj{"name": "Project", "entityType": "plan", "observations": []string{"bob's"}}}}
	add := obj{"observations": []any{obj{"entityName": "Project", "contents": []string{"ada's", "wrong"}}}}
	want := func(entities string) {
		t.Helper()
		if got := f.callTool("ada", "read_graph", obj{}); !strings.Contains(got, `"structuredContent":{"entities":[`+entities+`]`) {
			t.Errorf("got %s, want the entities %s", got, entities)
		}
	}
	f.callTool("bob", "create_entities", create)
	f.callTool("ada", "add_observations", add)
	f.callTool("cy", "add_observations", add)
	f.callTool("ada", "delete_observations", obj{"deletions": []any{obj{"entityName": "Project", "observations": []string{"wrong"}}}})
	want(`{"entityType":"","name":"Project","observations":["ada's"]}`)
	f.eraseNow(&pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: "bob"})
	want(`{"entityType":"","name":"Project","observations":["ada's"]}`)
	f.callTool("cy", "delete_entities", obj{"entityNames": []string{"Project"}})
	want(`{"entityType":"","name":"Project","observations":["ada's"]}`)
	f.callTool("ada", "delete_entities", obj{"entityNames": []string{"Project"}})
	want("")
	f.wantMemories(&pb.ListMemoriesRequest{})
}

func TestMetadataThatAPluginAddsDoesNotDefeatDeduplication(t *testing.T) {
	t.Parallel()
	count := 0
	r := start(t, with(plugged(t, on("counter", func(_ context.Context, c *sdk.Call) error {
		if c.Hook.Before() {
			count++
			c.Set("metadata.custom.count", strconv.Itoa(count))
		}
		return nil
	}))))
	put := func(user string) string {
		return r.putMemory(&pb.PutMemoryRequest{Text: "likes tea", Metadata: map[string]string{"user": user}}).Id
	}
	first := r.putMemory(&pb.PutMemoryRequest{Text: "likes tea", Metadata: map[string]string{"user": "ada"}})
	if first.Metadata["count"] == "" || put("ada") != first.Id || put("bob") == first.Id {
		t.Errorf("only the same user's put returns %v", first)
	}
}

func TestAConversationThatASuccessorCopiedIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	first := f.record(obj{"session_key": "k", "call_id": "c1", "input": "zebra", "output": "a", "session_metadata": obj{"user": dave}})
	must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: first.SessionId}))
	f.record(obj{"session_key": "k", "previous_call_id": "c1", "input": "q", "output": "b", "session_metadata": obj{"user": "erin"}})
	f.eraseNow(eraseUser(dave))
	if found := f.remains("zebra"); len(found) > 0 {
		t.Errorf("left: %v", found)
	}
}

// A span without AI attributes names the user. The rest of its trace does not arrive through OTLP.
//
//test:norace
func TestAFileOrCallGetsTheUserOfItsTraceInAnyOrder(t *testing.T) {
	t.Parallel()
	t.Run("without a session key", func(t *testing.T) { testUserOfTrace(t, obj{"user.id": dave}) })
	t.Run("with a session key", func(t *testing.T) { testUserOfTrace(t, obj{"user.id": dave, "session.id": "chat"}) })
}

func testUserOfTrace(t *testing.T, attributes obj) {
	root := testSpan(1, 1, 0, attributes)
	traceID := hex.EncodeToString(root.TraceId)
	sendSpan := func(f *forgetful) { f.ingest(spans(root)) }
	sendCall := func(f *forgetful) { f.record(obj{"trace_id": traceID, "input": "zebra", "output": "ok"}) }
	sendFile := func(f *forgetful) {
		sum := sha256.Sum256([]byte("zebra"))
		req := &pb.PutMediaRequest{TraceId: traceID, ContentType: "text/plain", Data: []byte("zebra"), Sha256: sum[:]}
		must[*pb.Media](f.t)(graphgrpc.NewTraceServiceClient(f.conn).PutMedia(f.ctx(), req))
	}
	expire := func(f *forgetful) {
		f.log.Set(func() { f.log.Stamp += int64(2 * pending.TTL) })
		if err := f.server.Expire(f.t.Context()); err != nil {
			f.t.Fatal(err)
		}
	}
	for name, steps := range map[string][]func(*forgetful){
		"file, span": {sendFile, sendSpan},
		"span, file": {sendSpan, sendFile},
		"call, span": {sendCall, sendSpan},
		"span, call": {sendSpan, sendCall},
	} {
		t.Run(name, func(t *testing.T) {
			f := startForgetful(t)
			for _, step := range steps {
				step(f)
			}
			imported := startForgetful(t)
			imported.take(f.lines())
			expire(f)
			for _, g := range []*forgetful{f, imported} {
				if len(g.remains("zebra")) == 0 || g.pendingNodes() > 0 {
					t.Fatalf("before the erasure, the text is in %q and %d parts wait", g.remains("zebra"), g.pendingNodes())
				}
				g.eraseNow(&pb.EraseRequest{User: dave})
				if found := g.remains("zebra"); len(found) > 0 {
					t.Errorf("the text remains in %q", found)
				}
			}
		})
	}
}

func TestAnErasureFindsACallWhoseUserIsOnlyInAWaitingSpan(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	root := testSpan(1, 1, 0, obj{"user.id": dave})
	f.ingest(spans(root))
	f.record(obj{"trace_id": hex.EncodeToString(root.TraceId), "input": "zebra", "output": "ok"})
	f.eraseNow(&pb.EraseRequest{User: dave})
	if found := f.remains("zebra"); len(found) > 0 {
		t.Errorf("the text remains in %q", found)
	}
}
