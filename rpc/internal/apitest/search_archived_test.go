//test:norace-file

package apitest

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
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

func TestAnEmptyQueryWarnsOfTheArchivesThatItSelects(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	archived := f.runOf("ada", "first").SessionId
	live := f.runOf("bob", "second").SessionId
	f.archiveNow(archived)
	warns := func(req *pb.QueryRequest) bool {
		reply := must[*pb.QueryResponse](t)(f.Query(f.ctx(), req))
		return strings.Contains(strings.Join(reply.Warnings, " "), "archived sessions were not searched")
	}
	tools := pb.NodeType_NODE_TYPE_TOOL_INVOCATION.Enum()
	for req, want := range map[*pb.QueryRequest]bool{
		{NodeType: tools}:                               true,
		{NodeType: tools, User: "ada"}:                  true,
		{NodeType: tools, SessionId: &archived}:         true,
		{NodeType: tools, User: "bob"}:                  false,
		{NodeType: tools, SessionId: &live}:             false,
		{NodeType: pb.NodeType_NODE_TYPE_AGENT.Enum()}:  false,
		{NodeType: pb.NodeType_NODE_TYPE_PROMPT.Enum()}: false,
	} {
		if got := warns(req); got != want {
			t.Errorf("%v: warned %t, want %t", req, got, want)
		}
	}
	f.restoreNow(archived)
	if warns(&pb.QueryRequest{NodeType: tools}) {
		t.Error("warned after the restore")
	}
}
