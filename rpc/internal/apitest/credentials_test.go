//test:norace-file

package apitest

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func (w *webClient) sendThrough(way wayIn) {
	w.t.Helper()
	switch way.route {
	case viaImport, viaImportAsCalls:
		chatRig{w.rig}.importChats(way.body+"\n", importer.Options{AsCalls: way.route == viaImportAsCalls})
	case viaTransport:
		w.sendThroughTransport(way.body)
	default:
		if reply := w.call("POST "+way.route, way.body, "Content-Type", "application/json"); reply.StatusCode >= 300 {
			w.t.Errorf("%s: %s", way.name, reply.text)
		}
	}
}

func (w *webClient) sendThroughTransport(body string) {
	provider := httptest.NewServer(http.HandlerFunc(func(reply http.ResponseWriter, _ *http.Request) {
		reply.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(reply, "wrong key secret-of-the-request-01")
	}))
	defer provider.Close()
	config := client.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(withoutCallTimes)}}
	c := must[*client.Client](w.t)(config.Dial(strings.TrimPrefix(w.base, "http://")))
	defer func() { _ = c.Close() }() // Flush has reported any failure
	req := must[*http.Request](w.t)(http.NewRequestWithContext(w.t.Context(), http.MethodPost, provider.URL+"/v1/responses", strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer secret-of-the-request-01")
	reply := must[*http.Response](w.t)(c.Transport(provider.Client().Transport).RoundTrip(req))
	w.read(reply)
	_ = reply.Body.Close()
	if err := c.Flush(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// withoutCallTimes leaves the times of calls to the server, whose clock is behind that of the transport.
func withoutCallTimes(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	batch, _ := req.(*pb.RecordCallsRequest)
	for _, call := range batch.GetCalls() {
		call.StartTime = nil
		call.EndTime = nil
	}
	return next(ctx, method, req, reply, conn, options...)
}

// readsOfContexts returns each call's context through the API and the console, and the dataset items that are made of them.
func (w *webClient) readsOfContexts() string {
	w.t.Helper()
	var reads strings.Builder
	var ids []string
	for _, n := range w.nodesOf(stored.ResponseType) {
		ids = append(ids, n.Id)
		reads.WriteString(w.call("GET /v1/responses/"+n.Id+"/context?chat_request=true", "").want(200).text)
		reads.WriteString(w.call("GET /v1/nodes/"+n.Id+"/provenance", "").want(200).text)
		reads.WriteString(w.call("GET /v1/sessions/"+n.SessionId+"/graph", "").want(200).text)
		reads.WriteString(w.call("GET /ui/context/"+n.Id, "").want(200).text)
	}
	w.call("POST /v1/datasets", `{"name":"d"}`).want(200)
	w.call("POST /v1/datasets/d/items", message.JSONText(obj{"ids": ids})).want(200)
	return reads.String() + w.call("GET /v1/dataset-items?dataset=d&limit=100", "").want(200, "server_label").text
}

func wantNoSecret(t *testing.T, where, text string) {
	t.Helper()
	if found := plantedSecret.FindAllString(text, -1); found != nil {
		t.Errorf("%s: %v", where, found)
	}
}

func TestNoWayInStoresACredential(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.browser()
	events, _ := f.events(&pb.StreamEventsRequest{})
	for _, way := range waysIn() {
		w.sendThrough(way)
		export := strings.Join(f.lines(), "\n")
		values := plantedValue.FindAllString(way.body, -1)
		if way.name == "file-items" { // the import reports the item as skipped, and keeps only the conversation
			values = []string{values[1], values[len(values)-1]}
		}
		for _, value := range values {
			if !strings.Contains(export, value) {
				t.Errorf("%s is lost", value)
			}
		}
	}
	wantNoSecret(t, "reads", w.readsOfContexts())
	wantNoSecret(t, "the export", strings.Join(f.lines(), "\n"))
	last := f.session()
	for event := ""; !strings.Contains(event, last.Id); {
		event = take(t, events, 1)[0].String()
		wantNoSecret(t, "an event", event)
	}
	for _, id := range f.archiveEverySession() {
		f.restoreNow(id)
	}
	wantNoSecret(t, "the restored archives", strings.Join(f.lines(), "\n"))
	if rows, entries := f.remains("secret-"), f.logged("secret-"); rows != nil || entries > 0 {
		t.Errorf("credentials are in the rows %v, and %d times in the log", rows, entries)
	}
}

func TestWhatRelease070StoredIsMaskedAndCountsOnce(t *testing.T) {
	t.Parallel()
	f, _ := restoreWith(t, must[[]byte](t)(os.ReadFile("testdata/credentials/0.7.0.mgb")), nil)
	w := f.browser()
	before := f.lines()
	if !plantedSecret.MatchString(strings.Join(before, "\n")) {
		t.Fatal("the backup has lost its credentials")
	}
	wantListedByTheUpgradeNotes(t, before)
	copied := startOtherCluster(t, f.log.Machine.Store().System().FeatureLevel)
	copied.importFrom(f.rig)
	if got, want := secretsIn(copied.lines()), secretsIn(before); got != want {
		t.Errorf("an import of the export has %d credentials, want %d", got, want)
	}
	counts := func() (all [3]int) {
		for i, kind := range []pb.NodeType{stored.SessionType, stored.ResponseType, stored.MessageType} {
			all[i] = len(f.nodesOf(kind))
		}
		return all
	}
	for _, way := range waysIn() {
		if way.name == "added" || way.route == viaTransport { // that release refused the first, and the second has no id
			continue
		}
		want := counts()
		w.sendThrough(way)
		if got := counts(); got != want {
			t.Errorf("%s: sessions, responses and messages went from %v to %v", way.name, want, got)
		}
	}
	wantNoSecret(t, "reads", w.readsOfContexts())
}

func secretsIn(lines []string) int {
	return len(plantedSecret.FindAllString(strings.Join(lines, "\n"), -1))
}

// wantListedByTheUpgradeNotes requires that their command lists each line of an export that has a credential, and not all.
func wantListedByTheUpgradeNotes(t *testing.T, export []string) {
	t.Helper()
	if _, err := exec.LookPath("jq"); err != nil {
		t.Log("NOT TESTED: the command of the upgrade notes needs jq")
		return
	}
	notes := string(must[[]byte](t)(os.ReadFile("../../../docs/reference/upgrade-notes.md")))
	_, filter, _ := strings.Cut(notes, "memory-graph export | jq -r '")
	filter, _, _ = strings.Cut(filter, "' | sort -u")
	cmd := exec.CommandContext(t.Context(), "jq", "-r", filter)
	cmd.Stdin = strings.NewReader(strings.Join(export, "\n"))
	listed := strings.Fields(string(must[[]byte](t)(cmd.Output())))
	for _, line := range export {
		isListed := slices.ContainsFunc(listed, func(id string) bool { return strings.Contains(line, id) })
		if plantedSecret.MatchString(line) && !isListed {
			t.Errorf("the command misses %.300s", line)
		}
	}
	if len(listed) > len(export)/2 {
		t.Errorf("the command lists %d of %d records", len(listed), len(export))
	}
}

func TestAHeaderThatEndsInKeyNamesTheUserAndIsNotStored(t *testing.T) {
	t.Parallel()
	r := start(t)
	must[int](t)(0, r.setAliases(&pb.Aliases{User: []string{"x-customer-key"}, Session: []string{"x-chat-key"}}))
	_, warning, err := r.tryExport(spans(chatSpanWith(obj{
		"http.request.header.x-customer-key": "ann", "http.request.header.x-chat-key": "k",
		"http.request.header.x-functions-key": "secret-1", "gen_ai.headers": "{'X-Gateway-Key': 'secret-2', 'X-Shop': 'kept-1'}",
		"metadata": `{"headers":{"x-litellm-key":"secret-3"},"routing_key":"kept-2"}`,
	})))
	if err != nil || !strings.Contains(warning, "a credential in") {
		t.Errorf("got the warning %q, %v", warning, err)
	}
	r.wantQuestions(&pb.ListTracesRequest{User: "ann", SessionKey: "k"}, "q")
	export := strings.Join(r.lines(), "\n")
	if strings.Contains(export, "secret-") || !strings.Contains(export, "kept-1") || !strings.Contains(export, "kept-2") {
		t.Errorf("want the ordinary values and no key in %s", export)
	}
}

func TestNoWayInStoresAKeyThatAnErrorQuotes(t *testing.T) {
	t.Parallel()
	const failure = "Incorrect API key provided: secret-of-the-call-01."
	r := start(t)
	failed := func(trace byte, attributes obj) {
		s := testSpan(trace, 1, 0, attributes)
		s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: failure}
		event := testSpan(trace, 1, 0, obj{"exception.message": failure, "exception.stacktrace": failure})
		s.Events = []*tracepb.Span_Event{{Name: "exception", Attributes: event.Attributes}}
		if _, _, err := r.tryExport(spans(s)); err != nil {
			t.Fatal(err)
		}
	}
	body := obj{"error": obj{"message": failure}}
	failed(1, obj{"openinference.span.kind": "LLM", "input.value": "q", "output.value": message.JSONText(body)})
	failed(2, obj{"openinference.span.kind": "CHAIN", "output.value": message.JSONText(body)})
	failed(3, obj{"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find"})
	failed(4, obj{"openinference.span.kind": "LLM", "input.value": "other", "output.value": "Error: " + failure})
	r.record(obj{"input": "q", "output": body})
	generation := obj{"id": "g", "traceId": "t", "input": "q", "level": "ERROR", "statusMessage": failure}
	r.web(nil).tryEvents(langfuseEvent("generation-create", 1, generation)).want(207, `"errors":[]`)
	for i, asCalls := range []bool{false, true} {
		question := obj{"role": "user", "content": strings.Repeat("q", i+2)}
		for _, row := range []obj{
			{"request": obj{"model": "m", "messages": []obj{question}}, "response": body},
			{"request": obj{"model": "n", "messages": []obj{question}}, "error": failure},
			{"error": failure, "messages": []obj{question, {"role": "assistant", "content": "a", "error": failure}}},
		} {
			chatRig{r}.importChats(message.JSONText(row), importer.Options{AsCalls: asCalls})
		}
	}
	lines := r.lines()
	for _, line := range lines {
		if strings.Contains(line, "secret-") {
			t.Errorf("the key is in %s", line)
		}
	}
	if n := r.logged("secret-"); n > 0 || !strings.Contains(strings.Join(lines, ""), "provided: [credential].") {
		t.Errorf("the key is %d times in the log, or the error is lost", n)
	}
}
