//test:norace-file

package rpc

import (
	"fmt"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestASpanKeepsWhatAReplayNeedsOnlyFromItsLevel(t *testing.T) {
	t.Parallel()
	const tools = `[{"name":"f","parameters":{"properties":{"z":{},"a":{}}}}]`
	const format = `"response_format":{"properties":{"y":{},"b":{}}}`
	const document = `{"type":"document","title":"Forum","source":{"type":"text","data":"365 days."}}`
	for level, want := range map[uint32]string{
		txn.ResendLevel - 1: "[]",
		txn.ResendLevel:     tools + "{" + format + "}alias[document.title novel]",
	} {
		r := startOtherCluster(t, level)
		r.ingest(spans(testSpan(1, 1, 0, obj{
			"openinference.span.kind": "LLM", "gen_ai.response.model": "dated", "gen_ai.tool.definitions": tools, "output.value": "a",
			"input.value": `{"model":"alias","novel":1,"messages":[{"role":"user","content":[` + document + `]}],` + format + `}`,
		})))
		c := r.context(r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)[0].Id)
		if got := fmt.Sprint(c.ToolsJson, c.ParametersJson, c.RequestedModel, c.Missing); got != want {
			t.Errorf("level %d: got %s, want %s", level, got, want)
		}
	}
}
