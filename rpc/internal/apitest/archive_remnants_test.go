package apitest

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

func (a *archiveRig) archiveEverySession() (ids []string) {
	for _, s := range a.nodesOf(stored.SessionType) {
		ids = append(ids, a.archiveNow(s.Id).SessionId)
	}
	return ids
}

func (r *rig) usageBy(dimensions string) *pb.UsageResponse {
	return must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{GroupBy: []string{dimensions}}))
}

// answers returns the replies that archival must not change.
func (r *rig) answers() map[string]proto.Message {
	t, u := r.t, r.usage()
	calls := must[*pb.ListCallsResponse](t)(u.ListCalls(r.ctx(), &pb.ListCallsRequest{Kind: "all", Limit: 20}))
	all := map[string]proto.Message{
		"usage": r.usageBy("model,agent,template,user,hour,error,tag,call_metadata.team"), "causes": r.usageBy("cache_cause"),
		"calls":    &pb.ListCallsResponse{Calls: calls.Calls},
		"tools":    must[*pb.ListToolInvocationsResponse](t)(u.ListToolInvocations(r.ctx(), &pb.ListToolInvocationsRequest{})),
		"sessions": must[*pb.ListSessionSummariesResponse](t)(u.ListSessionSummaries(r.ctx(), &pb.ListSessionSummariesRequest{})),
		"scores":   must[*pb.ListScoresResponse](t)(graphgrpc.NewScoreServiceClient(r.conn).List(r.ctx(), &pb.ListScoresRequest{})),
	}
	for i, trace := range r.listTraces(&pb.ListTracesRequest{}) {
		all["row "+trace.TraceId] = trace
		if i < 20 {
			all["trace "+trace.TraceId] = r.trace(trace.TraceId)
		}
	}
	for _, c := range calls.Calls {
		if c.Kind == "chat" {
			all["why "+c.ResponseId] = r.provenance(&pb.ProvenanceRequest{NodeId: c.ResponseId})
		}
	}
	return all
}

func (r *rig) wantAnswers(when string, want map[string]proto.Message) {
	r.t.Helper()
	withoutTexts := gocmp.Options{
		protocmp.Transform(), protocmp.IgnoreFields(&pb.CallSummary{}, "archived", "output"),
		protocmp.IgnoreFields(&pb.ToolInvocationSummary{}, "archived", "parameters", "result"),
		protocmp.IgnoreFields(&pb.SessionSummary{}, "state", "is_active", "metadata", "first_prompt"),
		protocmp.IgnoreFields(&pb.Score{}, "archived", "comment", "metadata"),
		protocmp.IgnoreFields(&pb.TraceSummary{}, "archived", "question", "answer"),
		protocmp.IgnoreFields(&pb.Trace{}, "archived", "warnings"),
		protocmp.IgnoreFields(&pb.Span{}, "archived", "input", "output", "attributes", "warnings", "input_form", "output_form"),
		protocmp.IgnoreFields(&pb.ProvenanceResponse{}, "warnings"),
		cmpopts.IgnoreMapEntries(func(key, _ string) bool { return key == "variable_bindings" }),
		protocmp.IgnoreFields(&pb.ProvenanceNode{}, "archived", "text", "arguments"),
	}
	if diff := gocmp.Diff(want, r.answers(), withoutTexts); diff != "" {
		r.t.Errorf("%s (-before +after):\n%s", when, diff)
	}
}

func (r *rig) wantUsageTotal(when string, want *pb.UsageRow) {
	r.t.Helper()
	if diff := gocmp.Diff(want, r.usageOfTrace(""), protocmp.Transform()); diff != "" {
		r.t.Errorf("%s (-before +after):\n%s", when, diff)
	}
}

//test:norace
func TestArchivalChangesNoAnswerAboutACapture(t *testing.T) {
	t.Parallel()
	for _, path := range must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp*", "*", "expected.json"))) {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			t.Parallel()
			requests := readRequests(t, must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*"))))
			a := startArchiveRigAt(t, fsm.FeatureLevel)
			a.ingest(requests...)
			before, total := a.answers(), a.usageOfTrace("")
			spans := a.listedSpans()
			wantOnce := func(when string) {
				a.wantUsageTotal(when, total)
				if got := a.listedSpans(); got != spans {
					t.Errorf("%s: listed %+v, want %+v", when, got, spans)
				}
			}
			ids := a.archiveEverySession()
			a.wantAnswers("archived", before)
			a.checkState()
			a.ingest(requests...)
			wantOnce("sent again")
			for _, id := range ids {
				a.restoreNow(id)
			}
			wantOnce("restored")
		})
	}
}

//test:norace
func TestALargeSessionCountsOnceWhileItIsSweptAndRestored(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.recordScoredCalls("long", 300).SessionId
	before := a.answers()
	a.archiveNow(id)
	if len(a.nodesOf(stored.RemnantsType)) < 2 {
		t.Fatal("the session must need several blocks")
	}
	a.wantAnswers("under a tombstone", before)
	a.sweep()
	a.wantAnswers("swept", before)
	a.checkRebuiltTraces()
	a.checkRecordsLoad()
	a.restoreNow(id)
	a.wantAnswers("restored", before)
	a.checkState()
}

//test:norace
func TestRemnantsThatExceedOneCommandAreStoredAndRemovedInSteps(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	var id string
	for call := range 4 {
		var documents []obj
		for i := range recorded.MaxDocuments {
			documents = append(documents, obj{"id": fmt.Sprint(call, "-", i), "source": fmt.Sprint(call, "/", i)})
		}
		id = a.record(obj{"session_key": "k", "input": fmt.Sprint("q", call), "output": "a", "documents": documents}).SessionId
	}
	total := a.usageOfTrace("")
	a.archiveNow(id)
	a.sweep()
	a.wantUsageTotal("archived", total)
	a.restoreNow(id)
	if chore := must[[]byte](t)(a.log.Machine.GC(fsm.Retention{})); chore == nil {
		t.Error("no block has a tombstone")
	}
	a.wantUsageTotal("restored", total)
	a.checkState()
	a.sweep()
	a.wantUsageTotal("swept", total)
}

func TestRemnantsHaveNoTextAndAreErasedWithTheirSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := f.recordScoredCalls("k", 2)
	f.archiveNow(call.SessionId)
	snap := f.log.Machine.Store().Snapshot()
	view := recorded.WithRemnants(snap.View(graph.DefaultTenant))
	session := must[stored.Node](t)(stored.Decode(view.NodeByID(call.SessionId)))
	var kept string
	for n, err := range stored.Walk(view, graph.Walk{Session: session.Record.Position}) {
		kept += must[stored.Node](t)(n, err).String()
	}
	snap.Close()
	if strings.Contains(kept, "zebra") || !strings.Contains(kept, "zoo.md") {
		t.Errorf("the facts are %s", kept)
	}
	w, hint := f.web(nil), "memory-graph archive restore "+call.SessionId
	for _, request := range []string{"GET /v1/responses/k0/context", "GET /v1/nodes/" + call.PromptId, "DELETE /v1/scores/k0"} {
		w.call(request, "").want(404, graph.ReasonSessionArchived, hint)
	}
	w.call("GET /v1/nodes/k0/provenance", "").want(200, `"archived":true`, hint)
	w.call("GET /v1/traces/"+call.PromptId, "").want(200, `"archived":true`, hint)
	w.call("GET /v1/scores/k0", "").want(200, `"archived":true`)
	f.createTenant("other", nil)
	other := f.adminOf("other")
	if _, err := other.GetNode(other.ctx(), &pb.GetNodeRequest{NodeId: call.PromptId}); strings.Contains(err.Error(), "archived") {
		t.Errorf("another tenant gets %v", err)
	}
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{User: "ada"}))
	f.finishErasures()
	left := slices.Concat(f.nodesOf(stored.RemnantsType), f.nodesOf(stored.DailyTotalType))
	if rows := f.remains("gpt-4o"); len(left)+len(rows) > 0 || f.usageOfTrace("").Calls != 0 {
		t.Errorf("not erased: %v, %v", left, rows)
	}
}

//test:norace
func TestScorePagesMergeLiveAndArchivedSessions(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	var want []string
	for i := range 6 {
		id := a.recordScoredCalls(fmt.Sprint("k", i), 1).SessionId
		want = slices.Insert(want, 0, id)
		a.log.Set(func() { a.log.Stamp += int64(3 * time.Second) })
	}
	for _, i := range []int{3, 0, 5, 2} {
		a.archiveNow(want[i])
	}
	scores := graphgrpc.NewScoreServiceClient(a.conn)
	name := must[*pb.Score](t)(scores.Get(a.ctx(), &pb.ScoreRequest{Id: "k00"})).Name
	for _, req := range []*pb.ListScoresRequest{{Limit: 1}, {Limit: 2, Name: name}, {Limit: 2, User: "ada"}} {
		var got []string
		for page, err := range client.Pages(a.ctx(), scores.List, req) {
			for _, s := range must[*pb.ListScoresResponse](t)(page, err).Scores {
				got = append(got, s.SessionId)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v: got %v, want %v", req, got, want)
		}
	}
}

//test:norace
func TestEarlierArchivesGetTheirRemnantsFromTheVault(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.conversation()
	a.recordScoredCalls("k", 3)
	before := a.answers()
	a.storeWithout(func() { a.archiveEverySession() }, "SetArchive.facts")
	archiver := archival.New(a.config)
	if got := a.usageBy(""); len(a.nodesOf(stored.RemnantsType)) > 0 || !strings.Contains(fmt.Sprint(got.Warnings), "archived sessions (3)") {
		t.Errorf("before the backfill: %v", got)
	}
	for range 2 {
		must[int](t)(0, errors.Join(archiver.Backfill(t.Context())))
		a.wantAnswers("backfilled", before)
	}
	a.checkState()
}

func TestACallResentBeforeTheBackfillCountsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	for range 2 {
		a.archiveWithoutRemnants(a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a"}).SessionId)
	}
	must[int](t)(0, errors.Join(archival.New(a.config).Backfill(t.Context())))
	if got := a.usageOfTrace("").Calls; got != 1 {
		t.Errorf("got %d calls", got)
	}
}

func TestTheHistoryOfAnArchivedSessionCountsItsToolsOnce(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.archiveNow(a.turn("k", "q", callsTools("t1")).SessionId)
	a.turn("k", "q", callsTools("t1"), toolResult("t1", "r"), "a:b")
	if got := a.usageOfTrace(""); got.Calls != 2 || got.ToolCalls != 1 {
		t.Errorf("got %v", got)
	}
}

func TestAQuarantineFindsAMaskedSourceInAnArchivedSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, maskingHost(t))
	call, _ := f.poison("mail/" + dave)
	f.archiveNow(call.SessionId)
	if got := f.quarantineSource("mail/" + dave).Affected; got.Documents != 1 || got.Responses != 1 || got.Memories != 1 {
		t.Errorf("affected are %v", got)
	}
}

func TestAQuarantineReachesTheRemnantsThatABackfillAdds(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	recall := func() string {
		return must[*pb.RecallResponse](t)(a.memories().Recall(a.ctx(), &pb.RecallRequest{Q: "zebra"})).Text
	}
	call, _ := a.poison("forum")
	a.archiveWithoutRemnants(call.SessionId)
	a.quarantineSource("forum")
	must[int](t)(0, a.server.Memories.Quarantines.Refresh(t.Context()))
	if got := recall(); !strings.Contains(got, "zebra") {
		t.Fatalf("before the backfill, recall gives %q", got)
	}
	must[int](t)(0, errors.Join(archival.New(a.config).Backfill(t.Context())))
	for refreshes := range 2 {
		if got := recall(); strings.Contains(got, "zebra") {
			t.Errorf("after %d refreshes, recall gives %q", refreshes, got)
		}
		must[int](t)(0, a.server.Memories.Quarantines.Refresh(t.Context()))
	}
}

func (a *archiveRig) expireEverySession() {
	a.t.Helper()
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
	a.log.Set(func() { a.log.Stamp += int64(25 * time.Hour) })
	retention := &archival.Retention{Sessions: a.server.Archives.Graph(), Archiver: archival.New(a.config), Logger: a.config.Logger}
	if _, failed, err := retention.Sweep(a.t.Context()); failed != 0 || err != nil || len(a.nodesOf(stored.SessionType)) > 0 {
		a.t.Fatalf("%d sessions did not expire: %v", failed, err)
	}
}

//test:norace
func TestRetentionKeepsDailyTotalsThatNameNoUser(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.archiveWithoutRemnants(a.recordScoredCalls("without facts", 2).SessionId)
	a.archiveNow(a.recordScoredCalls("archived", 2).SessionId)
	twin := startArchiveRigAt(t, fsm.FeatureLevel)
	twin.recordScoredCalls("without facts", 2)
	twin.recordScoredCalls("archived", 2)
	for _, r := range []*archiveRig{a, twin} {
		r.recordScoredCalls("live", 2)
		r.record(obj{"session_key": "live", "input": "q", "error": "no account for ada"})
	}
	a.expireEverySession()
	imported := startArchiveRigAt(t, fsm.FeatureLevel)
	imported.importFrom(a.rig)
	for _, r := range []*archiveRig{a, imported} {
		if diff := gocmp.Diff(twin.usageBy("day,model,agent"), r.usageBy("day,model,agent"), protocmp.Transform()); diff != "" {
			t.Errorf("(-live +expired):\n%s", diff)
		}
		r.checkState()
	}
	for _, n := range a.nodesOf(stored.DailyTotalType) {
		dimensions := n.Recording.GetDailyTotal().Dimensions
		delete(dimensions, "agent_id") // random hex digits
		if strings.Contains(fmt.Sprint(dimensions), "ada") {
			t.Errorf("a total has %v", dimensions)
		}
	}
	w := a.web(nil)
	w.call("GET /v1/usage?user=ada", "").want(200, "lacks expired sessions").without(`"calls":"7"`)
	w.call("GET /v1/usage?after=2030-01-01T00:30:00Z", "").want(200, "the time range cuts")
	w.call("GET /v1/usage?group_by=user", "").want(200, `"calls":"7"`, "the group without a name")
	w.call("GET /v1/usage?user=ada&after=2030-01-02T00:00:00Z", "").want(200).without("expired")
}

func TestAnUnreadableArchiveExpiresWithAWarning(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.archiveWithoutRemnants(a.recordScoredCalls("k", 1).SessionId)
	a.vault.OnOpen = func(m archive.Manifest, payload []byte) (archive.Manifest, []byte) { return m, payload[1:] }
	a.expireEverySession()
	a.web(nil).call("GET /v1/usage", "").want(200, "expired without being added")
}

func TestTotalsWarnOfSessionsThatExpiredBelowLevel4(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.recordScoredCalls("k", 1)
	w := a.web(nil)
	w.call("GET /v1/usage", "").want(200).without("expired")
	keepLonger := func() { a.policy(&pb.RetentionPolicy{Name: "short", Days: 900}) }
	for _, event := range []func(){a.expireWithoutTotals, keepLonger} {
		event()
		w.call("GET /v1/usage", "").want(200, "may lack calls up to 2030-01-01")
		w.call("GET /v1/usage?after=2030-01-02", "").want(200).without("expired")
	}
	a.checkState()
}
