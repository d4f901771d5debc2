//test:norace-file

package apitest

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func TestListsWarnOnlyWhereTheyMayLackExpiredRecords(t *testing.T) {
	t.Parallel()
	const warning = "may lack records of expired sessions"
	lists := []string{"calls?", "calls?order_by=cost&", "traces?", "spans?", "spans?order_by=time&", "session-summaries?", "scores?"}
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.archiveNow(a.recordScoredCalls("old", 2).SessionId)
	w := a.web(nil)
	for _, list := range lists {
		w.call("GET /v1/"+list, "").want(200).without("expired")
	}
	a.expireEverySession()
	id := a.recordScoredCalls("new", 2).SessionId
	a.recordScoredCalls("newer", 2)
	for _, list := range lists {
		for _, filter := range []string{"", "before=2030-01-02", "user=ada", "session_key=old", "tags=ada"} {
			w.call("GET /v1/"+list+filter, "").want(200, warning)
		}
		for _, filter := range []string{"after=2030-01-02", "before=2029-12-31", "environment=other", "session_key=new", "session_id=" + id} {
			w.call("GET /v1/"+list+filter, "").want(200).without("expired")
		}
	}
	for _, lacking := range []string{"calls?limit=1&order_by=cost", "traces?limit=1&oldest_first=true", "traces?limit=1&with_total=true"} {
		w.call("GET /v1/"+lacking, "").want(200, warning)
	}
	for _, complete := range []string{
		"calls?limit=1", "traces?limit=1", "session-summaries?limit=1", "scores?limit=1", "calls?model=other", "calls?failed=true",
		"calls?kind=embedding", "tool-invocations", "scores?name=other", "scores?call_id=new0",
	} {
		w.call("GET /v1/"+complete, "").want(200).without("expired")
	}
}

func TestAnEmptyListWarnsOfSessionsThatExpiredWithoutTotals(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.recordScoredCalls("old", 1)
	a.expireWithoutTotals()
	w := a.web(nil)
	w.call("GET /v1/calls", "").want(200, "may lack calls up to 2030-01-01")
	w.call("GET /v1/calls?after=2030-01-02", "").want(200).without("expired")
}
