package apitest

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func (r *rig) tryTrace(req *pb.GetTraceRequest) (*pb.Trace, error) {
	return graphgrpc.NewTraceServiceClient(r.conn).GetTrace(r.ctx(), req)
}

func (r *rig) contextOf(id string) *pb.GetContextResponse {
	r.t.Helper()
	return must[*pb.GetContextResponse](r.t)(r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: id}))
}

// A retrievalCapture has the form of an expected.json in testdata/otlp-retrieval.
type retrievalCapture struct {
	Spans, Calls int
	Traces, Tags []string
	Environment  string
	Conversation string `json:"conversation_id"`
	Documents    []struct{ Contains, Source, ID string }
	Answers      []struct {
		Contains, Trace string
		Documents       []string
		ReachedModel    []string `json:"reached_model"`
	}
}

func (r *rig) wantRetrievals(want retrievalCapture) {
	r.t.Helper()
	sessions, spans := r.nodesOf(stored.SessionType), 0
	if len(sessions) != 1 || sessions[0].GetSession().Metadata["session_key"] != want.Conversation {
		r.t.Fatalf("sessions: %v", sessions)
	}
	for _, id := range want.Traces {
		got := r.trace(id)
		spans += len(got.Spans)
		if got.SessionId != sessions[0].Id || got.Environment != want.Environment || !slices.Equal(got.Tags, want.Tags) {
			r.t.Errorf("trace %s: session %s, environment %q, tags %q", id, got.SessionId, got.Environment, got.Tags)
		}
	}
	counts := []int{spans, len(r.nodesOf(stored.SpanType)), len(r.nodesOf(stored.ResponseType)), len(r.nodesOf(stored.DocumentType))}
	if !slices.Equal(counts, []int{want.Spans, want.Spans, want.Calls, len(want.Documents)}) {
		r.t.Errorf("spans in traces, spans, calls and documents: %v", counts)
	}
	for _, answer := range want.Answers {
		got := r.contextOf(answer.Trace)
		labels := must[*pb.Node](r.t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: got.ResponseId})).Recording.Call.Labels
		if !strings.Contains(got.Output.String(), answer.Contains) || len(got.Documents) != len(answer.Documents) ||
			labels.GetEnvironment() != want.Environment || !slices.Equal(labels.GetTags(), want.Tags) {
			r.t.Fatalf("trace %s: %v with %v", answer.Trace, got, labels)
		}
		for i, d := range got.Documents {
			known := want.Documents[slices.IndexFunc(want.Documents, func(w struct{ Contains, Source, ID string }) bool { return w.Contains == answer.Documents[i] })]
			if !strings.Contains(d.Text+d.Id, known.Contains) || d.Source != known.Source || d.Id != known.ID ||
				(d.InContext == nil) != (answer.ReachedModel == nil) || d.GetInContext() != slices.Contains(answer.ReachedModel, known.Contains) {
				r.t.Errorf("trace %s: got %v, want %v", answer.Trace, d, known)
			}
		}
	}
	r.checkState()
}

func TestRetrievalCapturesGiveTheirTracesInAnyOrder(t *testing.T) {
	t.Parallel()
	paths := must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp-retrieval", "*", "expected.json")))
	if len(paths) == 0 {
		t.Fatal("no captures in testdata/otlp-retrieval")
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			var want retrievalCapture
			if err := json.Unmarshal(must[[]byte](t)(os.ReadFile(path)), &want); err != nil {
				t.Fatal(err)
			}
			requests := readRequests(t, must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*"))))
			reversed, shuffled := singly(requests), singly(requests)
			slices.Reverse(reversed)
			rand.New(rand.NewPCG(1, 40)).Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
			for name, requests := range map[string][]proto.Message{"in order": requests, "reversed": reversed, "twice": slices.Concat(requests, requests), "concurrently": shuffled} {
				t.Run(name, func(t *testing.T) {
					nodes := startNodes(t, 3)
					sendAll(nodes, requests, name == "concurrently")
					nodes[0].wantRetrievals(want)
				})
			}
		})
	}
}

func TestATraceKeepsItsAISpansWholeAndOthersBare(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(testSpan(1, 5, 1, obj{"db.system": "postgresql", "db.statement": "select secret"})))
	_, err := r.tryTrace(&pb.GetTraceRequest{TraceId: traceID(1)})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Trace not found")
	chain := testSpan(1, 2, 1, obj{"openinference.span.kind": "CHAIN", "input.value": "in", "output.value": "out", "big": int(1<<53 + 1), "n": 7})
	r.ingest(spans(chain), spans(chatSpan(1, 3, 2, "my question", "a:answer"), toolSpan(1, 4, 2, "found")))
	r.ingest(spans(testSpan(1, 1, 0, obj{"http.request.method": "POST", "gen_ai.request.model": "m", "http.request.header.cookie": "secret", "session.id": "k"})))
	got := r.trace(strings.ToUpper(traceID(1)))
	var lines []string
	for _, s := range got.Spans {
		attributes := s.Attributes.AsMap()
		lines = append(lines, fmt.Sprintf("%.2s<%.2s %s %s>%s %v %v %d", s.SpanId, s.ParentSpanId, s.Kind, s.Input, s.Output, attributes["big"], attributes["n"], len(s.NodeIds)))
	}
	want := []string{"01<  > <nil> <nil> 0", "02<01 chain in>out 9007199254740993 7 0", "03<02 llm > <nil> <nil> 2", "04<02 tool >found <nil> <nil> 1", "05<01  > <nil> <nil> 0"}
	if diff := gocmp.Diff(want, lines); diff != "" {
		t.Error(diff)
	}
	if all := strings.Join(r.lines(), ""); strings.Contains(all, "secret") || strings.Count(all, "my question") != 1 {
		t.Errorf("the export has %s", all)
	}
	r.wantCounts(1, 1, 1, 1)
	var paged []*pb.Span
	for req := (&pb.GetTraceRequest{TraceId: traceID(1), PageSize: 2}); len(paged) == 0 || req.PageToken != ""; {
		page := must[*pb.Trace](t)(r.tryTrace(req))
		paged, req.PageToken = append(paged, page.Spans...), page.NextPageToken
	}
	other := start(t)
	other.take(r.lines())
	if !proto.Equal(&pb.Trace{Spans: paged}, &pb.Trace{Spans: got.Spans}) || !proto.Equal(other.trace(traceID(1)), got) {
		t.Errorf("the pages have %v, and an import %v", paged, other.trace(traceID(1)))
	}
	r.createTenant("acme", nil)
	_, err = r.adminOf("acme").tryTrace(&pb.GetTraceRequest{TraceId: traceID(1)})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Trace not found")
}

func TestSpansFollowTheirConversationInASharedTrace(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(spans(chainSpan(1, 4, 2, "ada's input"), retrieverSpan(1, 5, 3, "bob's file"), retrieverSpan(1, 6, 2, "ada's file")))
	f.ingest(spans(testSpan(1, 2, 1, obj{"gen_ai.conversation.id": "a", "user.id": "ada"})), spans(testSpan(1, 3, 1, obj{"gen_ai.conversation.id": "b", "user.id": "bob"})))
	f.eraseNow(&pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: "bob"})
	if len(f.remains("bob's file")) > 0 || len(f.remains("ada's input")) == 0 || len(f.remains("ada's file")) == 0 {
		t.Errorf("left: %v", f.lines())
	}
	f.checkState()
}

// At feature level 2 a call was stored without its spans, whose links waited.
func TestTheWaitingLinksOfRelease020ArePickedUp(t *testing.T) {
	t.Parallel()
	r := start(t)
	spanID := func(id byte) string { return hex.EncodeToString(testSpan(1, id, 0, nil).SpanId) }
	r.record(obj{"input": "q", "output": "r", "trace_id": traceID(1), "span_id": spanID(3)})
	links := message.JSONText(obj{"links": []obj{
		{"span": spanID(3), "parent": spanID(2), "start": "2026-03-01T11:00:00.3Z", "call": true},
		{"span": spanID(2), "parent": spanID(1), "start": "2026-03-01T11:00:00.2Z"},
	}})
	tx := must[*txn.Txn](t)(r.server.Engine.Begin(t.Context(), nil))
	must[int](t)(0, pending.Update(tx, []*pending.Entry{{TraceID: traceID(1), Data: []byte(links)}}, nil))
	r.ingest(spans(testSpan(1, 1, 0, obj{"session.id": "k"})))
	got := r.trace(traceID(1))
	if len(got.Spans) != 3 || got.Spans[2].ResponseId == "" || r.summarize().Conversation != "k" {
		t.Errorf("got %v in the session %q", got, r.summarize().Conversation)
	}
}

func TestDocumentsAreListedAgainOnlyWhileTheyAreInTheInput(t *testing.T) {
	t.Parallel()
	r := start(t)
	text := "Refunds take \"five\" days.\nCafé 🐝"
	documents := []any{obj{"id": "kb-7", "text": text, "score": 0.5}, obj{"text": "unused"}, obj{"source": "a.pdf"}}
	quoted := `{"context": "Refunds  take \"five\" days.\nCaf\u00e9 \ud83d\udc1d"}`
	describe := func(call obj) (lines []string) {
		call["session_key"] = "k"
		for _, d := range r.contextOf(r.record(call).ResponseId).Documents {
			lines = append(lines, fmt.Sprint(d.Id, d.Source, " ", d.InContext != nil, d.GetInContext(), d.GetScore()))
		}
		return lines
	}
	got := [][]string{
		describe(obj{"input": quoted, "output": "a", "documents": documents}),
		describe(obj{"input": say(quoted, "a:a", "more"), "output": "b"}),
		describe(obj{"input": "new topic", "output": "c"}),
		describe(obj{"input": "again", "output": "d", "documents": documents[:1]}),
	}
	want := [][]string{{"kb-7 true true 0.5", " true false 0", "a.pdf false false 0"}, {"kb-7 true true 0"}, nil, {"kb-7 true false 0.5"}}
	if diff := gocmp.Diff(want, got); diff != "" || len(r.nodesOf(stored.DocumentType)) != 3 {
		t.Errorf("%d documents\n%s", len(r.nodesOf(stored.DocumentType)), diff)
	}
	if m := r.remember("n/k", "derived", r.nodesOf(stored.DocumentType)[0].Id); len(m.SessionIds) != 1 {
		t.Errorf("a memory that is derived from a document: %v", m)
	}
	_, err := r.tryRecord(obj{"input": "q", "documents": []any{obj{"score": 1}}})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "documents[0].text")
}

func TestPluginsSeeSpansDocumentsAndLabels(t *testing.T) {
	t.Parallel()
	r := start(t, maskingHost(t))
	labelled := testSpan(1, 1, 0, obj{"tag.tags": []any{dave}, "langfuse.environment": dave, "note": dave, "llm." + dave: 1})
	labelled.Name, labelled.Links = dave, []*tracepb.Span_Link{{Attributes: labelled.Attributes}}
	waits := testSpan(2, 2, 1, nil)
	waits.Name = dave
	r.ingest(spans(chatSpan(1, 2, 1, "q", "a:r"), chainSpan(1, 3, 1, dave), retrieverSpan(1, 4, 1, dave), labelled, waits), spans(chainSpan(2, 3, 1, "x")))
	if _, message, err := r.tryExport(spans(chainSpan(1, 5, 1, "forbidden"))); err != nil || !strings.Contains(message, "a plugin refused span") {
		t.Errorf("a refused span: %q, %v", message, err)
	}
	if refused := r.trace(traceID(1)).Spans[4]; r.logged(dave)+r.logged("forbidden") > 0 || len(refused.Warnings) != 1 {
		t.Errorf("a text reached the log, or %v has no warning", refused)
	}
}

func TestSpanContentCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.SpanContentOff = true })
	r.ingest(spans(chainSpan(1, 1, 0, "zebra"), retrieverSpan(1, 2, 1, "a document"), chatSpan(1, 3, 1, "q", "a:r")))
	if got := r.trace(traceID(1)); len(got.Spans) != 3 || r.logged("zebra") > 0 || len(r.contextOf(traceID(1)).Documents) != 1 {
		t.Errorf("got %v", got)
	}
}

//test:norace
func TestALongValueIsCutWithAWarning(t *testing.T) {
	t.Parallel()
	r := start(t)
	state := string(must[[]byte](t)(json.Marshal(obj{"messages": slices.Repeat([]string{"a line\n"}, 100_000)})))
	_, message, err := r.tryExport(spans(chainSpan(1, 1, 0, state)))
	got := r.trace(traceID(1)).Spans[0]
	if err != nil || !strings.Contains(message, "bytes of input") || len(got.Warnings) != 1 || !json.Valid([]byte(got.Input)) || len(got.Input) < 64<<10 {
		t.Errorf("%q, %v: %d bytes with the warnings %q", message, err, len(got.Input), got.Warnings)
	}
	if count := r.metric("memory_graph_ingest_warnings_total", "reason", "cut_by_server"); count != 1 {
		t.Errorf("the metric is %v", count)
	}
}

func TestAnEventThatIsNotReadDrawsAWarning(t *testing.T) {
	t.Parallel()
	logs := messageLogs(1, 2, "q", "a:r")[0].(*logscollector.ExportLogsServiceRequest)
	logs.ResourceLogs[0].ScopeLogs[0].LogRecords[0].EventName = "gen_ai.dream"
	if _, message, err := start(t).tryExport(logs); err != nil || !strings.Contains(message, "gen_ai.dream was left out") {
		t.Errorf("got %q, %v", message, err)
	}
}
