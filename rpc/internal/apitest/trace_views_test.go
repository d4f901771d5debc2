//test:norace-file

package apitest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func TestSearchTakesATraceID(t *testing.T) {
	t.Parallel()
	r := start(t)
	id := traceID(0xab)
	r.ingest(spans(chatSpan(0xab, 1, 0, "q", "a:first")), spans(chatSpan(0xab, 2, 0, "p", "a:second"), chatSpan(2, 1, 0, "q", "a:elsewhere")))
	r.wantSnippets(&pb.SearchRequest{Q: " " + strings.ToUpper(id), Limit: 1}, "second", "first")
	r.wantSnippets(&pb.SearchRequest{Q: id, Model: "another"})
	r.record(obj{"session_key": "k", "input": "a zebra", "output": "traced", "trace_id": "zebra"})
	r.wantSnippets(&pb.SearchRequest{Q: "zebra"}, "traced", "a [zebra]")
}

func TestConsoleShowsATraceAndItsDocuments(t *testing.T) {
	t.Parallel()
	r := start(t)
	const markup = "<script>alert(1)</script>"
	root, call := chainSpan(1, 1, 0, "input "+markup), chatSpan(1, 5, 1, "read the manual", "a:done")
	root.Name, root.Status = markup, &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: "broke " + markup}
	call.Attributes = append(call.Attributes, testSpan(1, 5, 1, obj{"long": strings.Repeat("word ", 200_000)}).Attributes...)
	r.ingest(spans(root, retrieverSpan(1, 2, 1, "the manual"), retrieverSpan(1, 3, 1, markup), chainSpan(1, 4, 2, "nested"),
		chainSpan(1, 6, 7, "a cycle"), chainSpan(1, 7, 6, "a cycle")))
	if rejected, message, err := r.tryExport(spans(call)); err != nil || rejected > 0 {
		t.Fatalf("export: %q, %v", message, err)
	}
	w, seen := r.browser(), r.contextOf(traceID(1))
	page := w.page("traces/"+traceID(1), "input &lt;script&gt;", "broke &lt;script&gt;",
		`href="context/`+seen.ResponseId, `href="sessions/`+seen.SessionId+"?at="+seen.ResponseId, `href="nodes/`+seen.Documents[0].NodeId).without(markup, "style=")
	if got := strings.Join(page.matches(`id="s-(\d\d)`), " "); got != "01 02 04 03 05 06 07" {
		t.Errorf("the spans are in the order %s", got)
	}
	if got := w.page("traces/" + traceID(1) + "?only=problems").matches(`id="s-(\d\d)`); !slices.Equal(got, []string{"01", "05"}) {
		t.Errorf("the spans with problems are %s", got)
	}
	toSpan := "traces/" + traceID(1) + "?span=" + seen.SpanId
	w.page(toSpan, `id="s-`+seen.SpanId+`" aria-current`, "cut_by_server", "<code>read the manual").without("Shortened here")
	w.page("traces/"+traceID(1)+"?only=step&span=0202020202020202", "Retrieved 1 document", "the manual").without(`id="s-`)
	r.ingest(spans(chainSpan(3, 1, 0, strings.Repeat("word ", 4000))))
	w.page("traces/"+traceID(3), "Shortened here", "Show all of it")
	w.page("sessions/"+seen.SessionId, toSpan, "1 warning<")
	w.page("context/"+traceID(1), toSpan, "cut_by_server", ">in context<", ">not in context<").without(markup)
	w.page("why/"+traceID(1), "retrieved", ">in context<", ">not in context<").without(markup)
	w.page("why/"+seen.Documents[0].NodeId+"?direction=downstream", "done")
	w.page("search?q="+traceID(1), `href="traces/`+traceID(1), "done")
	w.page("search?q=manual&type=document", `href="nodes/`+seen.Documents[0].NodeId)
	w.call("GET /ui/traces/"+traceID(9), "").want(404)

	r.ingest(spans(chainSpan(2, 1, 0, "no call")))
	w.page("sessions/"+r.trace(traceID(2)).SessionId, `href="traces/`+traceID(2))
	w.page("search?q="+traceID(2), `href="traces/`+traceID(2)).without("Nothing matches")
	whole := r.record(obj{"session_key": "whole", "input": "q", "output": "a", "trace_id": "t", "span_id": "s"})
	w.page("sessions/"+whole.SessionId).without("context incomplete", "traces/")
	partial := r.record(obj{"session_key": "partial", "input": "q", "output": "a", "previous_call_id": "unknown"})
	w.page("sessions/"+partial.SessionId, "context incomplete")
}

func TestConsolePagesALongTrace(t *testing.T) {
	t.Parallel()
	r, count := start(t), 20_000
	if testing.Short() {
		count = 2050
	}
	var list []*tracepb.Span
	for i := range count {
		s := chainSpan(1, 1, 0, fmt.Sprint("input-", i, "."))
		s.SpanId, s.StartTimeUnixNano = fmt.Appendf(nil, "%08d", i), s.StartTimeUnixNano+uint64(i)
		list = append(list, s)
	}
	for some := range slices.Chunk(list, 512) {
		r.ingest(spans(some...))
	}
	w, last := r.browser(), fmt.Sprint("input-", count-1, ".")
	if page := w.page("traces/"+traceID(1), "input-0.").without(last); len(page.matches(`id="s-(\w+)`)) != 200 || len(page.text) > 400<<10 {
		t.Errorf("the first page has %d spans in %d bytes", len(page.matches(`id="s-(\w+)`)), len(page.text))
	}
	page := w.page(fmt.Sprintf("traces/%s?span=%x", traceID(1), list[count-1].SpanId), last)
	w.page("traces/"+traceID(1), "The first 2,000 spans", "?all=1")
	w.page("traces/"+traceID(1)+"?all=1", fmt.Sprint("Page 1 of ", (count+199)/200)).without("The first")
	if earlier := page.matches(`rel="prev" href="([^"]+)`); len(earlier) == 0 || strings.Contains(earlier[0], "span=") {
		t.Errorf("the link to the page before is %q", earlier)
	}
}

func TestConsoleShowsEveryCapturedTrace(t *testing.T) {
	t.Parallel()
	for _, capture := range must[[]os.DirEntry](t)(os.ReadDir(filepath.Join("testdata", "otlp-retrieval"))) {
		if !capture.IsDir() {
			continue
		}
		r := startNodes(t, 1)[0]
		r.ingest(readRequests(t, must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp-retrieval", capture.Name(), "[0-9]*"))))...)
		id, w := stored.TraceID(r.nodesOf(stored.ResponseType)[0]), r.browser()
		if got, want := len(w.page("traces/"+id, "In the conversation").matches(`id="s-(\w+)`)), len(r.trace(id).Spans); got != want {
			t.Errorf("%s: the page has %d of %d spans", capture.Name(), got, want)
		}
		w.page("context/"+id, "Retrieved documents", "Open the trace")
	}
}
