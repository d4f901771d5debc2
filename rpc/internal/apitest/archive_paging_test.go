//test:norace-file

package apitest

import (
	"encoding/json"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// recordTies stores four scored traces with the same times in one session, and returns its id.
func (r *rig) recordTies(key string, first byte) string {
	var all []*tracepb.Span
	var scores []obj
	for trace := first; trace < first+4; trace++ {
		root := testSpan(trace, 1, 0, obj{"openinference.span.kind": "CHAIN", "session.id": key})
		all = append(all, root, chatSpan(trace, 2, 1, numbered(int(trace)), "a:yes"))
		scores = append(scores, obj{"trace_id": traceID(trace), "name": "good", "value": 1})
	}
	r.ingest(spans(all...))
	r.web(nil).call("POST /v1/scores/batch", string(must[[]byte](r.t)(json.Marshal(obj{"scores": scores})))).want(200)
	return must[*pb.ListCallsResponse](r.t)(r.usage().ListCalls(r.ctx(), &pb.ListCallsRequest{SessionKey: key})).Calls[0].SessionId
}

func TestAPageWarnsIfArchivalMovedRowsThatTieWithItsCursor(t *testing.T) {
	t.Parallel()
	const warning = "may be missing or repeated"
	for _, list := range []string{
		"calls?limit=2", "calls?limit=2&order_by=cost", "calls?limit=2&order_by=latency", "traces?limit=2",
		"traces?limit=2&oldest_first=true", "spans?page_size=2", "spans?page_size=2&order_by=time", "scores?limit=2",
	} {
		t.Run(list, func(t *testing.T) {
			a := startArchiveRigAt(t, fsm.FeatureLevel)
			id := a.recordTies("k", 1)
			w := a.web(nil)
			secondPageAfter := func(event func()) webReply {
				var first struct {
					Token string `json:"next_page_token"`
				}
				err := json.Unmarshal([]byte(w.call("GET /v1/"+list, "").want(200).text), &first)
				if err != nil || first.Token == "" {
					t.Fatalf("the first page has no token: %v", err)
				}
				event()
				return w.call("GET /v1/"+list+"&page_token="+first.Token, "")
			}
			secondPageAfter(func() { a.archiveNow(id) }).want(200, warning)
			secondPageAfter(func() { w.call("POST /v1/sessions", "{}").want(200) }).want(200).without(warning)
			secondPageAfter(func() { a.restoreNow(id) }).want(200, warning)
			secondPageAfter(func() { a.recordTies("other", 5) }).want(200).without(warning)
		})
	}
}
