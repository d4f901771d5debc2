package apitest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func extractingWith(model *extracttest.Model) func(*rpc.Config) {
	return func(c *rpc.Config) {
		c.Extraction = rpc.ExtractionConfig{
			URL: model.URL, Model: "m", Rules: []string{"users/{user}"}, Idle: time.Millisecond, Timeout: time.Minute, DailyTokens: rpc.DefaultExtractionDailyTokens,
		}
	}
}

func (r *rig) tryExtract(sessionID string, namespace ...string) (*pb.ExtractMemoriesResponse, error) {
	return r.memories().Extract(r.ctx(), &pb.ExtractMemoriesRequest{SessionId: sessionID, Namespace: namespace})
}

func (r *rig) extract(sessionID string, namespace ...string) *pb.ExtractMemoriesResponse {
	r.t.Helper()
	return must[*pb.ExtractMemoriesResponse](r.t)(r.tryExtract(sessionID, namespace...))
}

func (r *rig) sayAs(user, key, text string) (sessionID string) {
	r.t.Helper()
	return r.record(obj{"session_key": key, "input": text, "output": "ok", "session_metadata": obj{"user": user}}).SessionId
}

func TestExtractionMasksWhatLeavesAndKeepsUsersApart(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	r := start(t, extractingWith(model))
	const ada, bob = "ada@example.com", "bob@example.com"
	before := r.sayAs(ada, "1", "I row with eve@example.com")
	r.remember("shared/k", "Knows eve@example.com")
	r.redact()
	first, second, other := r.extract(before), r.extract(r.sayAs(ada, "2", "I row daily")), r.extract(r.sayAs(bob, "3", "I row daily"))
	r.extract(r.sayAs(bob, "4", "Who is Eve?"), "shared")
	if !slices.Equal(first.Namespace, second.Namespace) || slices.Equal(first.Namespace, other.Namespace) || strings.Contains(first.String(), "@") {
		t.Errorf("got %v, %v and %v", first, second, other)
	}
	for i, request := range model.Requests() {
		if strings.Contains(request.Body, "@example") || len(request.Memories) != []int{0, 1, 0, 1}[i] {
			t.Errorf("the model was sent %s", request.Body)
		}
	}
	for user, want := range map[string][]string{ada: {"Said I row with [mail]", "Said I row daily"}, bob: {"Said I row daily"}} {
		r.wantMemories(&pb.ListMemoriesRequest{Namespace: []string{"users"}, Metadata: map[string]string{"user": user}}, want...)
	}
	recalled := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "row daily", Metadata: map[string]string{"user": bob}, MemoriesOnly: true}))
	if !slices.Equal(recalled.MemoryIds, []string{other.Memories[0].Id}) {
		t.Errorf("recalled %v", recalled)
	}
	_, err := r.tryExtract(before, "users", ada)
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "namespace[1]: would be changed by a plugin")
}

func TestCuesAndThePreviousAnswerAreMasked(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	r := start(t, extractingWith(model))
	input := []obj{{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Do you row with eve@example.com?"}, {"role": "user", "content": "Yes, daily"}}
	id := r.record(obj{"session_key": "1", "input": input, "output": "ok", "session_metadata": obj{"user": "ada"}}).SessionId
	r.redact()
	model.Answer(http.StatusOK, extracttest.Facts(extracttest.Fact{Text: "Rows", Quote: "Yes, daily", Cues: "sport, eve@example.com"}))
	cues := r.extract(id).Memories[0].Metadata[stored.CuesMetadata]
	previous := model.Requests()[0].Messages[1].PreviousAnswer
	if cues != "sport, [mail]" || previous != "Do you row with [mail]?" {
		t.Errorf("got the cues %q after the answer %q", cues, previous)
	}
}

func TestForgettingEverythingKeepsMaskedUsersApart(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	r := start(t, extractingWith(model), func(c *rpc.Config) { c.Extraction.Forget = true })
	r.redact()
	const ada, bob, request = "ada@example.com", "bob@example.com", "Forget everything"
	var statements strings.Builder
	for i := range 100 {
		fmt.Fprintln(&statements, "I own boat", i)
	}
	r.extract(r.sayAs(ada, "1", statements.String()), "shared")
	r.extract(r.sayAs(bob, "2", "I row"), "shared")
	model.Script(func(asked extracttest.Request) (int, string) {
		var entries []string
		for _, m := range asked.Memories {
			entries = append(entries, fmt.Sprintf(`{"quote": %q, "memory_id": %q}`, request, m.ID))
		}
		return http.StatusOK, `{"facts": [], "forget": [` + strings.Join(entries, ",") + "]}"
	})
	if reply := r.extract(r.sayAs(ada, "3", request), "shared"); len(reply.ForgottenIds) != 100 {
		t.Errorf("forgot %d memories, with the warnings %q", len(reply.ForgottenIds), reply.Warnings)
	}
	r.wantMemories(&pb.ListMemoriesRequest{Namespace: []string{"shared"}}, "Said I row")
	if got := strings.Count(fmt.Sprint(r.optInEvents()), "MEMORY_FORGOTTEN"); got != 100 {
		t.Errorf("%d events of forgetting", got)
	}
}

func TestErasureReachesExtractionAlsoWhileTheModelAnswers(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	f := startForgetful(t, extractingWith(model))
	erase := func(req *pb.EraseRequest) {
		f.work(must[*pb.Erasure](t)(f.Erase(f.ctx(), req)).ErasureId, f.server.Erasures.Graph(), isDone)
	}
	first := f.sayAs("ada", "1", "I keep a zebra")
	fact := f.extract(first).Memories[0]
	if why := f.provenance(&pb.ProvenanceRequest{NodeId: fact.Id}); !slices.ContainsFunc(why.Nodes, func(n *pb.ProvenanceNode) bool { return n.Text == "I keep a zebra" }) {
		t.Errorf("the provenance of the fact is %v", why)
	}
	f.extract(f.sayAs("ada", "2", "I keep a walrus")) // the model sees the first fact
	erase(&pb.EraseRequest{SessionId: first})
	if left := f.remains("zebra"); len(left) > 0 || len(f.remains("walrus")) == 0 {
		t.Errorf("after the erasure of one session: %q", left)
	}
	model.Script(func(r extracttest.Request) (int, string) {
		erase(&pb.EraseRequest{MetadataKey: "user", MetadataValue: "ada"})
		return extracttest.Echo(r)
	})
	_, err := f.tryExtract(f.sayAs("ada", "3", "I keep a yak"))
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Session not found")
	if left := f.remains("walrus", "a yak"); len(left) > 0 || f.logged("Said I keep a yak") > 0 {
		t.Errorf("after the erasure of the subject: %q", left)
	}
	f.checkState()
}

func TestExtractionKeepsTenantsApart(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	f := startForgetful(t, extractingWith(model), func(c *rpc.Config) { c.Extraction.DailyTokens = 1 })
	f.createTenant("acme", nil)
	f.createTenant("idle", nil)
	acme, idle := f.adminOf("acme"), f.adminOf("idle")
	own := f.sayAs("ada", "k", "I row")
	acme.sayAs("ada", "k", "I swim")
	idle.sayAs("ada", "k", "I rest")
	f.updateTenant(&pb.UpdateTenantRequest{Name: "idle", Suspended: new(true)})
	_, err := acme.tryExtract(own)
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Session not found")

	ctx, stop := context.WithCancel(t.Context())
	var job sync.WaitGroup
	job.Go(func() { f.server.RunExtraction(ctx) })
	f.await(func() bool { return f.metric("memory_graph_job_events_total", "name", "extraction") == 2 })
	stop()
	job.Wait()
	f.wantMemories(&pb.ListMemoriesRequest{}, "Said I row")
	acme.wantMemories(&pb.ListMemoriesRequest{}, "Said I swim")
	if requests := model.Requests(); len(requests) != 2 || len(requests[1].Memories) > 0 {
		t.Errorf("the model was sent %v", requests)
	}
	_, err = acme.tryExtract(acme.sayAs("ada", "k", "I run"))
	wantRefusal(t, err, codes.ResourceExhausted, "EXTRACTION_BUDGET", "EXTRACTION_DAILY_TOKENS")

	deletion := must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(), &pb.DeleteTenantRequest{Name: "acme"}))
	f.work(deletion.ErasureId, f.server.Erasures.Graph(), isDone)
	f.checkState()
}

func TestProgressSurvivesAnArchivalAndAnExport(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	a, other := startArchiveRig(t, extractingWith(model)), start(t, extractingWith(model))
	id := a.sayAs("ada", "k", "I row")
	a.extract(id)
	must[*pb.SessionArchive](t)(a.ArchiveServiceClient.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	_, err := a.tryExtract(id)
	wantRefusal(t, err, codes.FailedPrecondition, graph.ReasonSessionArchived, "archive restore")
	a.sweep()
	must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
	a.extract(id)
	other.importFrom(a.rig)
	other.extract(id)
	if calls, budgets := len(model.Requests()), other.nodesOf(stored.BudgetType); calls != 1 || len(budgets) > 0 {
		t.Errorf("%d model calls; imported %v", calls, budgets)
	}
	a.checkState()
}
