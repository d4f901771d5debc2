//test:norace-file

package apitest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// recordOnset records a scored call in each of the 200 hours before changeTime, of 50 users. edit changes the last 12.
func (w *webClient) recordOnset(edit func(call, score obj)) {
	var calls, scores []obj
	for age := 200; age > 0; age-- {
		at, id := changeTime.Add(-time.Duration(age)*time.Hour), fmt.Sprint("c", age)
		call := obj{
			"call_id": id, "session_key": id, "session_metadata": obj{"user": fmt.Sprintf("user%d@example.com", age%50)},
			"input": "q" + id, "output": "a" + id, "model": "gpt-4o", "start_time": at, "end_time": at.Add(time.Second),
			"usage": obj{"prompt_tokens": 10_000 + age, "prompt_tokens_details": obj{"cached_tokens": 9000}},
		}
		score := judgedBy(id, "good", 1, "large")
		if age <= 12 {
			edit(call, score)
		}
		calls = append(calls, call)
		scores = append(scores, score)
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
	w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
}

// onsetsOf returns the texts of the onsets in a period that ends at changeTime.
func (r *rig) onsetsOf(period time.Duration) string {
	req := &pb.PeriodRequest{After: timestamppb.New(changeTime.Add(-period)), Before: timestamppb.New(changeTime)}
	var texts []string
	for _, f := range must[*pb.ListChangesResponse](r.t)(r.usage().ListChanges(r.ctx(), req)).Onsets {
		if want := changeTime.Add(-12 * time.Hour); f.Kind != "onset" || !f.Since.AsTime().Equal(want) {
			r.t.Errorf("got %v, want an onset at %v", f, want)
		}
		texts = append(texts, strings.TrimSpace(f.Title+". "+f.Detail+" "+f.CommonestError))
	}
	return strings.Join(texts, "\n")
}

func TestOnsetsSayWhatIsWorseAndSinceWhen(t *testing.T) {
	t.Parallel()
	const since = "Since about 2025-03-08 12:20 UTC: "
	fails := func(call, _ obj) { call["error"] = fmt.Sprint("status 503 for ", call["call_id"]) }
	for name, c := range map[string]struct {
		edit func(call, score obj)
		want string
	}{
		"failures": {fails, "More failures. " + since + "12 of 12 traces (100%), against 0 of 188 traces (0%) before. " +
			"The last failure was at about 2025-03-08 23:20 UTC. Most began at the model gpt-4o. status 503 for *"},
		"the failures of one user": {func(call, score obj) {
			fails(call, score)
			call["session_metadata"] = obj{"user": "angry@example.com"}
		}, ""},
		"a lost cache": {func(call, _ obj) { call["usage"] = obj{"prompt_tokens": 10_000} }, "Higher cost. " + since +
			"0.0250 USD on average in 12 traces, against 0.0140 USD on average in 188 traces before. " +
			"The cached share of the input went from 89% to 0%."},
		"a stricter judge": {func(_, score obj) {
			score["value"] = 0
			score["metadata"].(obj)["prompt_version"] = 2
		}, "More low scores: good<0.5. " + since + "12 of 12 traces (100%), against 0 of 188 traces (0%) before. " +
			"Several versions or models of the judge gave these scores, which may explain the difference."},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t).redact() // all users mask alike
			r.browser().recordOnset(c.edit)
			for _, days := range []time.Duration{1, 7, 30} {
				if got := r.onsetsOf(days * 24 * time.Hour); got != c.want {
					t.Errorf("%d days: got %q, want %q", days, got, c.want)
				}
			}
		})
	}
}
