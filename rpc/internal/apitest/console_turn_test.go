//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// wantProse checks the texts of a page's messages, which must each be one paragraph.
func (r webReply) wantProse(want ...string) {
	r.t.Helper()
	if got := r.matches(`<div class="prose" dir="auto"><(?:p|div class="plain")>([^<]*)`); !slices.Equal(got, want) {
		r.t.Errorf("%s shows %q, want %q", r.Request.URL, got, want)
	}
}

// recordChat records a call whose messages are separated by bars. The last is the output. One that begins with A is the
// assistant's, CALL calls a tool, and RESULT is the tool's result.
func (w *webClient) recordChat(key, id, chat string) {
	var messages []any
	for text := range strings.SplitSeq(chat, "|") {
		m := obj{"role": "user", "content": text}
		switch {
		case text == "CALL":
			m = obj{"role": "assistant", "tool_calls": []any{obj{"id": "t", "type": "function", "function": obj{"name": "lookup", "arguments": "{}"}}}}
		case text == "RESULT":
			m = obj{"role": "tool", "tool_call_id": "t", "content": text}
		case text[0] == 'A':
			m["role"] = "assistant"
		}
		messages = append(messages, m)
	}
	last := len(messages) - 1
	w.record(obj{
		"session_key": key, "call_id": id, "input": messages[:last], "output": messages[last],
		"model": "gpt-4o", "usage": obj{"prompt_tokens": 1000, "completion_tokens": 10},
	})
}

func TestConsoleShowsAResentTurnOnce(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for key, c := range map[string]struct{ calls, want string }{
		"documents":  {"doc q1|A1, q1|A1|doc q2|A2, q1|A1|q2|A2|doc q3|A3", "doc q1|A1|doc q2|A2|doc q3|A3"},
		"window":     {"doc q1|A, q1|A|doc q2|A, q2|A|doc q3|A3", "doc q1|A|doc q2|A|doc q3|A3"},
		"rewritten":  {"doc query|A1, q1|A1|q2|A2", "doc query|A1|q2|A2"},
		"separate":   {"q1|doc|A1, q1|A1|q2|A2", "q1|doc|A1|q2|A2"},
		"citations":  {"doc q1|A rather long answer, q1|A rather long answer (1)|q2|A2", "doc q1|A rather long answer|q2|A2"},
		"tools":      {"doc q1|CALL, doc q1|CALL|RESULT|A1, q1|CALL|RESULT|A1|q2|A2", "doc q1|A1|q2|A2"},
		"no-tools":   {"q1|CALL, q1|CALL|RESULT|A1, q1|A1|q2|A2", "q1|A1|q2|A2"},
		"unrecorded": {"yes please|A, yes please|A|yes|A|yes|A|q|A4", "yes please|A|yes|A|yes|A|q|A4"},
		"other":      {"doc q1|A1, q1|A9|q2|A2", "doc q1|A1|q1|A9|q2|A2"},
	} {
		for i, chat := range strings.Split(c.calls, ", ") {
			w.recordChat(key, fmt.Sprint(key, i), chat)
		}
		w.page("sessions/" + key).wantProse(strings.Split(c.want, "|")...)
	}
	w.page("sessions/documents", "Turns</dt><dd>3<").without("Branch")
	w.page("traces/documents1").wantProse("doc q1", "A1", "doc q2", "A2")
}

func TestConsoleShowsAResentTurnOnceAcrossPages(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	var want []string
	history := ""
	for i := range 18 {
		turn := fmt.Sprintf("q%d|A%d", i, i)
		w.recordChat("rag", fmt.Sprint("c", i), history+"doc "+turn)
		history += turn + "|"
		want = append(want, strings.Split("doc "+turn, "|")...)
	}
	both := w.page("sessions/rag", "Page 1 of 2")
	both.text += w.page("sessions/rag?start=60").text
	both.wantProse(want...)
}

func TestConsoleTraceAndReviewShowTheTurn(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i, chat := range []string{"q1|A1", "q1|A1|q2|CALL", "concurrent|A9", "q1|A1|q2|CALL|RESULT|A2", "later|A3"} {
		w.recordChat("chat", fmt.Sprint("c", i), chat)
	}
	w.call("POST /v1/scores", `{"name":"grounded","value":0,"call_id":"c3","comment":"made up"}`).want(200)
	for _, path := range []string{"traces/c3", "review?score=grounded"} {
		w.page(path, "lookup", "RESULT", "made up", "0.0052 USD").wantProse("q1", "A1", "q2", "A2")
	}
	w.page("traces/c3", "<code>A2</code>", "0.0026 USD")
	w.call("GET /ui/traces/c3?only=step", "").want(400, "span")

	for query, want := range map[string]string{"order_by=cost": "q2 later concurrent q1", "lacks_score=grounded": "later concurrent q1"} {
		if got := strings.Join(w.page("traces?"+query).matches(`dir="auto" data-item>([^<]*)`), " "); got != want {
			t.Errorf("%s lists %q, want %q", query, got, want)
		}
	}
	w.page("known-values", `id="known-model"><option value="gpt-4o"`, `id="known-tool"><option value="lookup"`,
		`id="known-lacks_score"><option value="grounded"`)
}
