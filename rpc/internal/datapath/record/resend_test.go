package record_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func (r *rig) chatRequest(id string, without ...string) (*pb.GetContextResponse, error) {
	return r.service.GetContext(r.t.Context(), &pb.GetContextRequest{ResponseId: id, PageSize: 1, ChatRequest: true, WithoutSources: without})
}

func TestEachCallKeepsItsOrderOfDefinitionsThatAreStoredOnce(t *testing.T) {
	r := start(t)
	r.service.Cache = request.NewCache(1 << 20)
	for i, properties := range []string{`"zebra":{},"ant":{}`, `"ant":{},"zebra":{}`, `"zebra":{},"ant":{}`} {
		tools := `"tools":[{"type":"function","function":{"name":"f","parameters":{"properties":{` + properties + `}}}}]`
		body := fmt.Sprintf(`{"messages":[{"content":"q%d","role":"user"}],"model":"alias",%s}`, i, tools)
		first := r.Record(obj{"session_key": "k", "input_json": body, "output": "a", "model": "dated"})
		if got := txntest.Must(r.chatRequest(first.ResponseId))(t).ChatRequest; got.Json != body || got.Warnings != nil {
			t.Errorf("got %v, want %s", got, body)
		}
		continuation := obj{"token": first.ContinuationToken, "same_tools": true, "input": calltest.Say("a:a", "more")}
		next := r.Record(obj{"session_key": "k", "continuation": continuation, "output": "b"})
		if got := r.Context(next.ResponseId).ToolsJson; `"tools":`+got != tools {
			t.Errorf("the continuation has %s, want %s", got, tools)
		}
	}
	if n := r.logged("zebra"); n != 1 {
		t.Errorf("the definitions were stored %d times", n)
	}
}

func TestAChatRequestLeavesOutOneSourceAtATime(t *testing.T) {
	r := start(t)
	recalled := r.Turn("earlier", "I keep bees on the roof", "a:Noted").PromptId
	const long = "Boots and coats go back for 365 days, even if they were worn, and we pay the postage."
	call := r.Record(obj{
		"session_key": "k", "output": "a", "memory_ids": []string{recalled},
		"documents": []obj{{"source": "page", "text": long}, {"source": "page", "text": "Shoes & socks too."}, {"id": "unused", "text": "We ship at noon."}},
		"input": calltest.Say("s:I keep bees on the roof\n"+long[:60]+"…\nShoes &amp; socks too.", "How long?",
			obj{"role": "assistant", "tool_calls": []obj{{"id": "1", "name": "stock"}}}, obj{"role": "tool", "tool_call_id": "1", "content": "sold out"}),
	})
	whole := txntest.Must(r.chatRequest(call.ResponseId))(t)
	var got []string
	for _, d := range whole.Documents {
		got = append(got, d.Altered)
	}
	for _, source := range whole.Sources {
		line := fmt.Sprint(source.Kind, " ", source.Located)
		body := txntest.Must(r.chatRequest(call.ResponseId, source.Key))(t).ChatRequest.Json
		for _, word := range []string{"365", "socks", "bees", "sold", "How long?", "tool_call_id"} {
			if !strings.Contains(body, word) {
				line += " -" + word
			}
		}
		got = append(got, line)
	}
	const want = "cut,escaped,,document true -365 -socks,document false,tool_result true -sold,memory true -bees"
	if strings.Join(got, ",") != want {
		t.Errorf("got %q, want %s", got, want)
	}
	_, err := r.chatRequest(call.ResponseId, "other")
	r.WantRefusal(err, graph.Invalid, "without_sources")
}
