package apitest

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

type langfusePage struct {
	Data []json.RawMessage
	Meta struct {
		TotalItems        int
		TotalIsLowerBound bool
	}
}

func (w *webClient) langfusePage(query string, limit, page int) (got langfusePage) {
	w.t.Helper()
	reply := w.call(fmt.Sprintf("GET /api/public/%s&limit=%d&page=%d", query, limit, page), "").want(200)
	if err := json.Unmarshal([]byte(reply.text), &got); err != nil {
		w.t.Fatal(err)
	}
	return got
}

// wantExactLangfuseTotals compares short pages, whose totals are counted, with one page that builds every row.
func (w *webClient) wantExactLangfuseTotals(when string) {
	w.t.Helper()
	const limit = 2
	times := "fromTimestamp=" + langfuseTime(2) + "&toTimestamp=" + langfuseTime(8)
	ofObservations := []string{"type=GENERATION", "type=TOOL", "type=SPAN", "name=step", "sessionId=k", "userId=ada", "level=DEFAULT",
		`filter=[{"column":"tags","operator":"all+of","value":["x"]}]`}
	ofScores := []string{"name=stars", "name=helpful", "userId=ada", "source=API", "value=3&operator=%3E"}
	for list, filters := range map[string][]string{
		"observations": ofObservations, "v2/observations": ofObservations, "scores": ofScores, "v2/scores": ofScores, "v3/scores": ofScores,
		"traces": {"tags=x", "environment=prod", "environment=default", "sessionId=k", "userId=ada"}, "sessions": {"environment=prod"},
	} {
		for _, filter := range append(filters, "", times) {
			query := list + "?" + filter
			want := w.langfusePage(query, 1000, 1).Data
			if filter == "" && len(want) <= limit+1 {
				w.t.Errorf("%s: %s has only %d rows, so nothing is counted", when, query, len(want))
			}
			var got []json.RawMessage
			for number := 1; number <= len(want)/limit+2; number++ {
				page := w.langfusePage(query, limit, number)
				if page.Meta.TotalItems != len(want) || page.Meta.TotalIsLowerBound {
					w.t.Errorf("%s: page %d of %s has %+v, want %d items", when, number, query, page.Meta, len(want))
				}
				got = append(got, page.Data...)
			}
			if !slices.EqualFunc(got, want, slices.Equal) {
				w.t.Errorf("%s: the pages of %s have %s, want %s", when, query, got, want)
			}
		}
	}
}

//test:norace
func TestLangfuseTotalsAreTheNumbersOfBuiltRows(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	w.sendEvents(updatedTrace()...)
	for second := 1; second <= 4; second++ {
		w.sendScored(second)
		user := fmt.Sprint("user-", second)
		w.sendEvents(askedBy(user, "of "+user, second+2, obj{"environment": "prod", "tags": []string{"x"}})...)
	}
	withTools := spans(chatSpan(1, 2, 1, "q", callsTools("t1")), chatSpan(1, 3, 1, "q", callsTools("t1"), toolResult("t1", "r"), "a:b"), keySpan(1, 1, 0, "k"))
	f.ingest(withTools)
	// These calls have no span, and the trace of the first has no model span.
	w.sendEvents(langfuseEvent("span-create", 5, obj{"id": "only", "traceId": "mixed", "name": "step"}))
	f.record(obj{"trace_id": "mixed", "input": "q", "output": "a"})
	scored := f.recordScoredCalls("scored", 2)
	must[*pb.Score](t)(f.tryScore(&pb.Score{SessionKey: "k"}))
	must[*pb.Score](t)(f.tryScore(&pb.Score{CallId: "unknown"}))
	w.wantExactLangfuseTotals("recorded")

	f.archiveEverySession()
	f.ingest(withTools)
	must[*pb.Score](t)(f.tryScore(&pb.Score{Id: "scored0", CallId: "scored0"}))
	w.wantExactLangfuseTotals("archived and sent again")

	f.restoreNow(scored.SessionId)
	f.eraseNow(&pb.EraseRequest{User: "user-1"})
	f.redact()
	for _, key := range []string{"ada@example.com", "bob@example.com"} {
		f.record(obj{"session_key": key, "input": "q", "output": "a"})
	}
	w.wantExactLangfuseTotals("erased and masked")
}
