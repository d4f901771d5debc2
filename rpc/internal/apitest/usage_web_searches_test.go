package apitest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// searchingClaude costs 0.03 USD for its tokens, and as much for its searches.
const searchingClaude = `{"type":"message","role":"assistant","model":"claude-sonnet-4-5","content":[{"type":"text","text":"a"}],
	"usage":{"input_tokens":10000,"output_tokens":0,"server_tool_use":{"web_search_requests":3,"web_fetch_requests":1}}}`

func searchingReplies() map[string]int64 {
	const openAI = `{"object":"response","model":"gpt-5","usage":{"input_tokens":9,"output_tokens":1},%s"output":[
		{"type":"web_search_call","id":"a","status":"completed","action":{"type":"search","query":"q"}},
		{"type":"web_search_call","id":"b","status":"completed"},
		{"type":"web_search_call","id":"c","status":"failed","action":{"type":"search"}},
		{"type":"web_search_call","id":"d","status":"completed","action":{"type":"open_page"}},
		{"type":"web_search_call","id":"e","status":"completed","action":{"type":"find_in_page"}},
		{"type":"mcp_call","id":"f","name":"web_search","arguments":"{}","output":"x"},
		{"type":"message","role":"assistant","content":[{"type":"output_text","text":"a"}]}]}`
	const gemini = `{"modelVersion":%q,"usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":1},"candidates":[{"finishReason":"STOP",
		"content":{"role":"model","parts":[{"text":"a"}]},"groundingMetadata":{"webSearchQueries":["x","","y","x"]}}]}`
	const chat = `{"model":%q,"choices":[{"message":{"role":"assistant","content":"a"}}]}`
	return map[string]int64{
		fmt.Sprintf(chat, "gpt-5-search-api"):                      1,
		fmt.Sprintf(chat, "gpt-4o-mini-search-preview-2025-03-11"): 1,
		fmt.Sprintf(chat, "ft:gpt-4o:shop:product-search-v2"):      0,
		searchingClaude:         3,
		fmt.Sprintf(openAI, ""): 2,
		fmt.Sprintf(openAI, `"tool_usage":{"web_search":{"num_requests":5}},`): 5,
		fmt.Sprintf(openAI, `"tool_usage":{"web_search":{"num_requests":0}},`): 0,
		fmt.Sprintf(gemini, "gemini-3-pro-preview"):                            2,
		fmt.Sprintf(gemini, "gemini-2.5-pro"):                                  1,
	}
}

func TestEveryWayOfRecordingCountsTheBilledSearches(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(r *forgetful, id byte, reply string){
		"call": func(r *forgetful, id byte, reply string) {
			r.record(obj{"input": fmt.Sprint("q", id), "output": json.RawMessage(reply)})
		},
		"span": func(r *forgetful, id byte, reply string) {
			r.ingest(spans(testSpan(id, 1, 0, obj{
				"openinference.span.kind": "LLM", "input.value": fmt.Sprint("q", id), "output.value": reply, "output.mime_type": "application/json",
			})))
		},
		"import": func(r *forgetful, id byte, reply string) {
			line := fmt.Sprintf(`{"request":{"messages":[{"role":"user","content":"q%d"}]},"response":%s}`, id, reply)
			r.importText(strings.ReplaceAll(line, "\n", ""), importer.Options{})
		},
	} {
		r := startForgetful(t)
		var id byte
		var before int64
		for reply, want := range searchingReplies() {
			id++
			send(r, id, reply)
			var sum int64
			for _, n := range r.nodesOf(stored.ResponseType) {
				sum += stored.Call(n).GetWebSearches()
			}
			if sum-before != want {
				t.Errorf("%s: got %d searches, want %d for %s", name, sum-before, want, reply)
			}
			before = sum
		}
	}
}

func TestAWebSearchCostsItsOwnPriceOrItsListPrice(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"output": json.RawMessage(searchingClaude)})
	r.wantCost(0.06)
	price := &pb.ModelPrice{Model: "claude-sonnet-4-5", Input: new(1.0), Output: new(1.0)}
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(0.04)
	r.setPrices(&pb.UpdatePricesRequest{Defaults: "off"})
	r.wantCost(0.01)
	if got := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{})).Warnings; !strings.Contains(fmt.Sprint(got), "--per-web-search") {
		t.Errorf("got the warnings %q, want one of the searches", got)
	}
	price.PerWebSearch = new(1.0)
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(3.01)
	r.checkState()
}

func TestAFailedCallOfASearchModelPaysForNoSearch(t *testing.T) {
	t.Parallel()
	r := startForgetful(t)
	r.record(obj{"model": "gpt-5-search-api", "input": "q", "error": "overloaded"})
	if got := stored.Call(r.nodesOf(stored.ResponseType)[0]).GetWebSearches(); got != 0 {
		t.Errorf("got %d searches, want none", got)
	}
}

func TestWhatGeminisSearchRetrievesIsFree(t *testing.T) {
	t.Parallel()
	const gemini = `{"modelVersion":"gemini-3-pro-preview","candidates":[{"finishReason":"STOP","content":{"role":"model","parts":[{"text":"a"}]}%s}],` +
		`"usageMetadata":{"promptTokenCount":1000,"candidatesTokenCount":1000,"toolUsePromptTokenCount":300000,"totalTokenCount":302000}}`
	searched := fmt.Sprintf(gemini, `,"groundingMetadata":{"webSearchQueries":["x"]}`)
	span := func(r *forgetful, reply string) {
		r.ingest(spans(testSpan(1, 1, 0, obj{"openinference.span.kind": "LLM", "input.value": "q", "output.value": reply})))
	}
	log := func(r *forgetful, reply string) {
		r.importText(`{"request":{"contents":[{"role":"user","parts":[{"text":"q"}]}]},"response":`+reply+"}", importer.Options{})
	}
	for name, send := range map[string]func(r *forgetful, reply string){
		"a call":             func(r *forgetful, reply string) { r.record(obj{"input": "q", "output": json.RawMessage(reply)}) },
		"a span":             span,
		"a log":              log,
		"a span of a stream": func(r *forgetful, reply string) { span(r, "["+reply+","+`{"candidates":[]}]`) },
		"a log of a stream":  func(r *forgetful, reply string) { log(r, "["+reply+","+`{"candidates":[]}]`) },
	} {
		t.Run(name, func(t *testing.T) {
			// Without a search, the input is priced, and is in the tier above 200,000 tokens.
			for reply, want := range map[string]float64{searched: 0.028, fmt.Sprintf(gemini, ""): 1.222} {
				r := startForgetful(t)
				send(r, reply)
				send(r, reply)
				r.wantCost(want)
			}
		})
	}
}
