//test:norace-file

package apitest

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func TestAnEmptySearchWarnsOfTheArchivedSessionsThatItSelects(t *testing.T) {
	t.Parallel()
	const warning = "archived sessions were not searched"
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	old := a.recordScoredCalls("old", 1).SessionId
	live := a.record(obj{"session_key": "live", "input": "lion", "output": "mane", "session_metadata": obj{"user": "bob"}}).SessionId
	a.archiveNow(old)
	w := a.web(nil)
	for _, filter := range []string{"", "user=ada", "session_key=old", "session_id=" + old, "after=2029-12-31"} {
		w.call("GET /v1/search?q=zebra&"+filter, "").want(200, warning)
	}
	for _, filter := range []string{"user=bob", "user=eve", "session_id=" + live, "after=2030-01-02", "types=NODE_TYPE_MEMORY"} {
		w.call("GET /v1/search?q=zebra&"+filter, "").want(200).without(warning)
	}
	w.call("GET /v1/search?q=lion", "").want(200, live).without(warning)
	a.restoreNow(old)
	w.call("GET /v1/search?q=giraffe", "").want(200).without(warning)
}
