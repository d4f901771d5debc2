//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// wantMatches checks the first group of every match of a pattern.
func (r webReply) wantMatches(pattern string, want ...string) {
	r.t.Helper()
	if got := r.matches(pattern); !slices.Equal(got, want) {
		r.t.Errorf("%s has %q at %s, want %q", r.Request.URL, got, pattern, want)
	}
}

func (w *webClient) postJSON(path string, body obj) {
	w.t.Helper()
	w.call("POST "+path, message.JSONText(body)).want(200)
}

func TestConsoleSaysWhoGaveEachScore(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordChat("chat", "c", "q|A")
	w.postJSON("/v1/scores", obj{"call_id": "c", "name": "resolved", "value": 0, "source": "judge"})
	w.postJSON("/v1/scores", obj{"call_id": "c", "name": "resolved", "value": 1, "source": "<i>"})
	w.postJSON("/v1/scores", obj{"session_key": "chat", "name": "solved", "value": 1, "source": "user"})
	w.page("traces", "<b>0</b> by <bdi>judge</bdi>", "<b>1</b> by <bdi>&lt;i&gt;</bdi>")
	w.page("traces?score=solved", "of the conversation by <bdi>user</bdi>")
	w.page("traces/c", "resolved 0</a> by <bdi>judge</bdi>")
}

func TestConsoleListsSelectedTracesAsOneFilter(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	const chips, links = `title="Remove this filter"><span class="excerpt">([^/]*)</bdi>`, `<a href="([^"]*)" title="Remove this filter"`
	query := "?model=m&trace_id=t0"
	for i := range 30 {
		query += fmt.Sprint("&trace_id=t", i)
	}
	page := w.page("traces" + query).without("active filters are listed")
	page.wantMatches(chips, "model <b><bdi>m", " <b><bdi>30 selected traces")
	if got := page.matches(links)[1]; got != "traces?model=m" {
		t.Errorf("removing the traces leads to %s, want only the other filter", got)
	}
	w.page("calls?trace_id=a", "1 selected trace<")
	w.page("calls?trace_id=a&trace_id=b").wantMatches(chips, "trace id <b><bdi>a", "ignored: trace id <b><bdi>b")
}

func TestConsoleNamesTheToolsOfAnAnswerWithoutText(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i, c := range []struct {
		text  string
		tools []string
		want  string
	}{
		{"", []string{"lookup"}, "Calls lookup"},
		{"\n\n", []string{"<i>", "pay", "pay"}, "Calls &lt;i&gt;, pay"},
		{"", []string{"a", "b", "c", "d", "e"}, "Calls a, b, c, d, …"},
		{"One moment.", []string{"lookup"}, "One moment."},
		{"", nil, "No text"},
	} {
		var calls []obj
		for j, name := range c.tools {
			calls = append(calls, obj{"id": fmt.Sprint(i, j), "type": "function", "function": obj{"name": name, "arguments": "{}"}})
		}
		key := fmt.Sprint("case", i)
		id := w.record(obj{
			"session_key": key, "input": "q", "output": obj{"role": "assistant", "content": c.text, "tool_calls": calls},
			"documents": []obj{{"source": key, "text": "d"}},
		}).ResponseId
		w.page("calls?session="+key, ">"+c.want+"</a>")
		w.page("why/"+id, ">"+c.want+"</span>")
		if c.tools != nil {
			w.page("quarantines?source="+key, ">"+c.want+"</a>")
		}
	}
}

func TestConsoleNamesTheAgentOfAHandOffWithoutText(t *testing.T) {
	t.Parallel()
	r := start(t)
	agent := r.record(obj{"agent": "billing", "input": "q", "output": "a"}).ResponseId
	id := r.record(obj{"input": "q", "output": obj{"role": "assistant", "content": ""}}).ResponseId
	handledBy := &pb.GetEdgesRequest{NodeId: agent, Type: new(pb.EdgeType_EDGE_TYPE_HANDLED_BY)}
	to := must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), handledBy)).Edges[0].ToNodeId
	edge := &pb.Edge{FromNodeId: id, ToNodeId: to, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO}
	must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: edge}))
	for _, path := range []string{"calls", "why/" + id} {
		r.browser().page(path, ">Hands off to billing<").without("No text")
	}
}

func TestConsoleColorsMeanTheSameOnEveryPage(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.record(obj{"input": "q", "error": "down"})
	w.record(obj{"input": "q", "output": "a", "finish_reason": "length"})
	for _, path := range []string{"health", "traces", "calls"} {
		w.page(path).wantMatches(`class="([^"]*)">failed<`, "tag bad")
	}
	w.page("calls", `class="tag warn">length<`)

	w.postJSON("/v1/score-definitions", obj{"name": "correct", "direction": "higher", "min": 0, "max": 1})
	w.postJSON("/v1/score-definitions", obj{"name": "toxic", "direction": "lower", "data_type": "boolean"})
	for value, run := range []string{"a", "b"} {
		scores := obj{"correct": value, "toxic": value == 1, "undefined": value}
		items := []obj{{"item_id": "scored", "output": "o", "scores": scores}, {"item_id": "unscored", "output": "o"}}
		w.postJSON("/v1/dataset-runs", obj{"run": obj{"id": run, "name": run}, "items": items})
	}
	page := w.page("dataset-results?baseline=a&candidate=b", `class="warn">(1 of 2 scored)`)
	for name, want := range map[string][]string{
		"correct":   {"tag bad", "tag good", "tag bad differs", "tag good differs"}, // of the runs, then of the item
		"toxic":     {"tag good", "tag bad", "tag good differs", "tag bad differs"},
		"undefined": {"tag", "tag", "tag differs", "tag differs"},
	} {
		page.wantMatches(`class="(tag[^"]*)" title="[^"]*">`+name+`\s`, want...)
	}
}

func TestConsoleScoresShowTheirQuestions(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordChat("chat", "first", "<i>first|A1")
	w.recordChat("chat", "second", "<i>first|A1|second|A2")
	w.record(obj{"trace_id": "own", "input": "third", "output": "A3"})
	for source, c := range map[string]struct{ field, target, want string }{
		"answer":  {"call_id", "second", `<bdi dir="auto">second</bdi></a><small>Answer<`},
		"trace":   {"trace_id", "own", `<bdi dir="auto">third</bdi></a><small>Trace<`},
		"session": {"session_key", "chat", `<bdi dir="auto">&lt;i&gt;first</bdi></a><small>Session<`},
		"early":   {"trace_id", "later", `later <span class="tag warn">not recorded yet`},
	} {
		w.postJSON("/v1/scores", obj{"name": "good", "value": 1, "source": source, c.field: c.target})
		w.page("scores?source="+source, c.want)
		w.page("scores", c.want).without("are not shown")
	}
}

func TestConsoleMarksARefusedReviewAsUnsaved(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordChat("chat", "c", "q|A")
	page := w.page("review?criteria=depth:1-5").without("data-unsaved")
	w.saveReview(page, "score.depth", "6", "correction", "typed").want(400, "data-unsaved")
	w.saveReview(page, "score.depth", "5", "correction", "typed", "stay", "").want(200, "typed</textarea>").without("data-unsaved")
}
