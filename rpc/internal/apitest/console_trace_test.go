//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// follow opens the link with a relation, such as next.
func (w *webClient) follow(page webReply, rel string, parts ...string) webReply {
	w.t.Helper()
	links := page.matches(`rel="` + rel + `" href="([^"]*)`)
	if len(links) == 0 {
		w.t.Fatalf("%s has no link %s", page.Request.URL, rel)
	}
	return w.page(links[0], parts...)
}

func TestNeighborsOfATraceAgreeWithItsList(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i := range 9 { // each order has ties
		at := changeTime.Add(time.Duration(i/3) * time.Hour)
		w.record(obj{
			"trace_id": fmt.Sprint("t", i), "session_key": fmt.Sprint("s", i%2), "release": fmt.Sprint("r", i%2), "input": fmt.Sprint("q", i),
			"output": "a", "model": "gpt-4o", "usage": obj{"prompt_tokens": i % 4}, "start_time": at, "end_time": at.Add(time.Duration(i%3) * time.Second),
		})
	}
	neighbors := func(query string) []string {
		return w.call("GET /v1/traces?"+query, "").want(200).matches(`"(?:previous|next)_trace_id": ?"([^"]*)`)
	}
	for _, query := range []string{"", "oldest_first=true", "order_by=cost", "order_by=duration&release=r0", "session_key=s1"} {
		listed := w.call("GET /v1/traces?"+query, "").want(200, `"t`).matches(`"trace_id": ?"([^"]*)`)
		padded := slices.Concat([]string{""}, listed, []string{""})
		for i, id := range listed {
			if got := neighbors(query + "&neighbors_of=" + id); !slices.Equal(got, []string{padded[i], padded[i+2]}) {
				t.Errorf("%s: %s lies between %q, but the list is %q", query, id, got, listed)
			}
		}
	}
	for query, want := range map[string][]string{
		"release=r0&neighbors_of=t3":                  {"t4", "t2"},
		"session_key=s0&neighbors_of=t3":              {"", ""},
		"before=2001-01-01T00:00:00Z&neighbors_of=t3": {"", ""},
		"neighbors_of=unknown":                        {"", ""},
	} {
		if got := neighbors(query); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
}

func TestConsoleStepsThroughAFilterAndScoresATrace(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for _, id := range []string{"a", "b", "c"} {
		w.record(obj{"trace_id": id, "session_key": id, "input": "ask-" + id, "output": "wrong"})
	}
	list := w.page("traces?lacks_score=helpful")
	version := list.matches(`data-version="([^"]*)`)[0]
	w.call("GET /ui/traces?lacks_score=helpful", "", "Console-Version", version).want(204)
	address := list.matches(`class="row" href="([^"]*)`)[0]
	first := w.page(address, "ask-c", `href="traces?score=helpful%3D">Traces`).without(`rel="prev"`)
	w.record(obj{"session_key": "d", "input": "ask-d", "output": "a"})
	w.call("GET /ui/traces?lacks_score=helpful", "", "Console-Version", version).want(200, "ask-d")

	second := w.saveReview(first, "score.helpful", "0").want(200, "ask-b")
	w.follow(second, "prev", "ask-c", `data-key="0" checked`)
	w.saveReview(second, "score.helpful", "1", "stay", "").want(200, "ask-b", `data-key="1" checked`)
	last := w.follow(second, "next", "ask-a").without(`rel="next"`)
	w.saveReview(last, "correction", "right", "collect", "").want(400, "Name a dataset", "right</textarea>")
	w.saveReview(last, "correction", "right", "dataset", "fixes").want(200, "Added 1 item", "ask-a")
	w.page("datasets/fixes", "ask-a", ">right<")

	review := w.page("review?trace_id=a&trace_id=b", "1 of 2", "ask-b", `aria-label="Spans"`)
	w.follow(w.follow(review, "next", "2 of 2", "ask-a"), "prev", "1 of 2", "ask-b")
}

func TestConsoleTraceFormNeedsAWriterOfTheTenant(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	r.createTenantAs(staticKey, "other")
	w := r.browser()
	writer := r.newKey("acme", "writer").Key
	w.call("POST /v1/calls", `{"trace_id":"t","input":"private","output":"a"}`, "Authorization", "Bearer "+writer).want(200)
	post := func(headers ...string) webReply {
		headers = append(headers, "Content-Type", "application/x-www-form-urlencoded")
		return w.call("POST /ui/t/acme/traces/t", "trace=t&criteria=good&score.good=1&correction=changed&dataset=d", headers...)
	}
	w.signIn(r.newKey("acme", "reader").Key, "")
	w.page("traces/t", "private").without(`id="review"`)
	post().want(403)
	w.signIn(r.newKey("other", "writer").Key, "")
	post().want(403).without("private")
	w.signIn(writer, "")
	post("Origin", "http://localhost:1").want(403)
	w.page("traces/t").without("changed")
	w.page("datasets", "No datasets yet")
	post().want(200, "Added 1 item")
}
