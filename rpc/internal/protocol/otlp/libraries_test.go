package otlp

import (
	"fmt"
	"strings"
	"testing"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestEvidenceDecidesTheKind(t *testing.T) {
	const model, tokens, input = "\ngen_ai.request.model=m", "\ngen_ai.usage.input_tokens=9", "\ngen_ai.input.messages=[]"
	for text, want := range map[string]kind{
		"gen_ai.operation.name=acompletion" + model + input:                 modelSpan,
		"llm.request.type=aresponses" + tokens:                              modelSpan,
		"openinference.span.kind=UNKNOWN" + model + tokens:                  modelSpan,
		"gen_ai.operation.name=chat" + model:                                modelSpan,
		"gen_ai.operation.name=chat\nhttp.method=POST" + model + tokens:     modelSpan,
		"gen_ai.operation.name=chat\ndb.system=redis" + model:               otherSpan,
		"gen_ai.operation.name=invoke_workflow" + model + tokens + input:    otherSpan,
		"gen_ai.operation.name=aembedding" + model + tokens + input:         otherSpan,
		"openinference.span.kind=LLM\nllm.request.type=arerank" + tokens:    otherSpan,
		"langfuse.observation.type=generation\nllm.model_name=text-embed-3": otherSpan,
		"gen_ai.output.messages=the result of a decorated function" + model: otherSpan,
		"llm.prompt_template.template={q}" + input:                          otherSpan,
		"llm.prompt_template.template={q}" + input + model:                  modelSpan,
		model: otherSpan, tokens: otherSpan,
	} {
		if got := newSpan(spanOf(text), nil).kind(); got != want {
			t.Errorf("%q has the kind %d, want %d", text, got, want)
		}
	}
}

// summarize describes all but the defaults of a call, and the reasons of its warnings.
func summarize(s *span, c *request.Call) string {
	var words []string
	for i, list := range [][]message.Message{c.Input, c.Output} {
		for _, m := range list {
			word := []string{"", ">"}[i] + string(m.Role) + ":" + m.Text()
			for _, p := range m.Parts {
				if p.Kind != message.Text {
					word += "[" + string(p.Kind) + p.Data + "]"
				}
			}
			for _, call := range m.ToolCalls {
				word += "<" + call.Name + ">"
			}
			for _, run := range m.HostedRuns() {
				word += "(" + run.Name + "=" + *run.Result + ")"
			}
			if m.IsError {
				word += "!"
			}
			words = append(words, word)
		}
	}
	add := func(name string, v any, has bool) {
		if has {
			words = append(words, fmt.Sprint(name, "=", v))
		}
	}
	add("model", c.Model, c.Model != "")
	add("usage", c.Usage, c.Usage != nil)
	add("metadata", c.Metadata, len(c.Metadata) > 0)
	add("first", c.FirstToken, c.FirstToken != 0)
	add("prompt", c.PromptName+"@"+c.PromptVersion, c.PromptName != "")
	add("cost", message.JSONText(c.Cost), c.Cost != nil)
	add("tier", c.ServiceTier, c.ServiceTier != "")
	add("complete", false, c.Incomplete)
	for _, w := range s.warnings {
		add("warning", w.Reason, true)
	}
	return strings.Join(words, " ")
}

const flatQuestion = "llm.input_messages.0.message.role=user\nllm.input_messages.0.message.content=Q\n"

// The shapes are those in the source of the libraries.
var libraries = map[string]struct{ span, want string }{
	"a role of the application": {`gen_ai.input.messages=[{"role":"critic","parts":[{"type":"text","content":"Q"}]}]`,
		"critic:Q complete=false warning=incomplete"},
	"a flattened role": {"llm.input_messages.0.message.role=critic\nllm.input_messages.0.message.content=Q",
		"critic:Q complete=false warning=incomplete"},
	"one message that is not understood": {`gen_ai.input.messages=[{"role":"user","content":"Q"},{"role":"user","content":[7]}]`,
		`user:Q user:{"content":[7],"role":"user"} complete=false warning=unreadable`},
	"choices": {`gen_ai.output.messages=[{"role":"assistant","parts":[{"type":"tool_call","name":"f"}]},{"role":"assistant","parts":[{"type":"tool_call","name":"g"}]}]`,
		">assistant:<f> >assistant:<g>"},
	"items of one reply": {`gen_ai.response.id=resp_1
		gen_ai.output.messages=[{"role":"assistant","parts":[{"type":"tool_call","name":"f"}]},{"role":"assistant","parts":[{"type":"tool_call","name":"g"}]}]`,
		">assistant:<f><g>"},
	"the arguments of a function": {`langfuse.observation.input={"args":["Q"],"kwargs":{}}`,
		`user:{"args":["Q"],"kwargs":{}} complete=false warning=unreadable`},
	"messages as an argument": {`langfuse.observation.input={"args":[],"kwargs":{"messages":[{"role":"user","content":"Q"}]}}`, "user:Q"},
	"variables": {`input.value={"input":"Q","context":"D","id":12345678901234567891}`,
		`user:{"context":"D","id":12345678901234567891,"input":"Q"} complete=false warning=unreadable`},
	"a list of data": {`langfuse.observation.input=[1,{"a":2}]`,
		`user:[1,{"a":2}] complete=false warning=unreadable`},
	"a PDF in the raw request": {flatQuestion + `input.value={"messages":[{"role":"user","content":[{"type":"text","text":"Q"},` +
		`{"type":"file","file":{"file_data":"data:application/pdf;base64,AAAA"}}]}]}`, "user:Q[fileAAAA]"},
	"a hidden image stays hidden": {`llm.input_messages.0.message.role=user
		llm.input_messages.0.message.contents.0.message_content.image.image.url=__REDACTED__
		input.value={"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}},{"type":"file","file":{"file_id":"f"}}]}]}`,
		"user:[image] complete=false warning=incomplete"},
	"a part that was left out": {`llm.input_messages.0.message.role=user
		llm.input_messages.0.message.contents.1.message_content.text=Q`, "user:Q complete=false warning=incomplete"},
	"audio in the raw reply": {`llm.output_messages.0.message.role=assistant
		output.value={"choices":[{"message":{"role":"assistant","audio":{"data":"AAAA","transcript":"A"}}}]}`, ">assistant:A[audioAAAA]"},
	"an error mark in the raw request": {`llm.input_messages.0.message.role=assistant
		llm.input_messages.0.message.tool_calls.0.tool_call.function.name=f
		llm.input_messages.1.message.role=tool
		llm.input_messages.1.message.tool_call_id=c
		llm.input_messages.1.message.content=T
		input.value={"messages":[{"role":"user","content":[{"type":"tool_result","tool_use_id":"c","content":"T","is_error":true}]}]}`, "assistant:<f> tool:T!"},
	"a hosted search": {`llm.output_messages.0.message.tool_calls.0.tool_call.function.name=file_search_call
		llm.output_messages.1.message.content=A
		output.value={"object":"response","output":[{"type":"file_search_call","id":"s","results":["D"]},{"role":"assistant","content":"A"}]}`,
		`>assistant:A[other](file_search=["D"])`},
	"a conversation":  {flatQuestion + `llm.invocation_parameters={"conversation":"conv_1","model":"m"}`, "user:Q model=m complete=false warning=incomplete"},
	"a stored prompt": {`input.value={"input":"Q","prompt":{"id":"p","version":"2"}}`, "user:Q prompt=p@2 complete=false warning=incomplete"},
	"a cut request":   {`input.value={"messages":[{"role":"us`, `user:{"messages":[{"role":"us complete=false warning=cut_by_sender`},
	"Gemini in Vercel's metadata": {`gen_ai.usage.input_tokens=9
		gen_ai.usage.output_tokens=1
		ai.response.providerMetadata={"google":{"usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":1,"thoughtsTokenCount":5}}}`, "usage=&{9 6 0 0 5}"},
	"Bedrock in Vercel's metadata": {`ai.usage.inputTokens=9
		ai.usage.outputTokens=1
		ai.usage.totalTokens=10
		ai.usage.cachedInputTokens=3
		ai.response.providerMetadata={"bedrock":{"usage":{"cacheWriteInputTokens":2}}}`, "usage=&{14 1 3 2 0}"},
	"a total that is too large": {"llm.token_count.prompt=9\nllm.token_count.completion=1\nllm.token_count.total=99", "usage=&{9 1 0 0 0} warning=tokens"},
	"a count that is no number": {"gen_ai.usage.input_tokens=many\ngen_ai.usage.output_tokens=1", "usage=&{0 1 0 0 0} warning=tokens"},
	"Langfuse's fields": {`langfuse.trace.metadata.team="blue"
		langfuse.observation.metadata={"n":1,"ls_provider":"x"}
		langfuse.observation.prompt.name=desk
		langfuse.observation.prompt.version=3
		langfuse.observation.cost_details={"input":0.25,"output":0.5}
		gen_ai.response.time_to_first_chunk=0.25
		openai.response.service_tier=flex`, "metadata=map[n:1 team:blue] first=250ms prompt=desk@3 cost=0.75 tier=flex"},
	"the provider's own usage": {`llm.token_count.prompt=19
		llm.token_count.completion=3
		output.value={"choices":[{"message":{"content":"A"}}],"usage":{"prompt_tokens":10,"completion_tokens":2}}`, ">assistant:A usage=&{10 2 0 0 0}"},
	"a part of the provider's usage": {`llm.token_count.prompt=19
		output.value={"role":"assistant","content":"A","usage":{"output_tokens":2}}`, ">assistant:A usage=&{19 2 0 0 0}"},
	"MLflow's cache": {`mlflow.chat.tokenUsage={"input_tokens":10,"output_tokens":1,"total_tokens":11,"cache_read_input_tokens":6,` +
		`"cache_creation_input_tokens":3,"cache_creation_input_tokens_above_1hr":3}`, "usage=&{10 1 6 3 0}"},
	"a downgraded call":   {"gen_ai.request.service_tier=priority\ngen_ai.response.service_tier=default", "tier=default"},
	"a tier of Vertex AI": {"gen_ai.response.service_tier=ON_DEMAND_FLEX", "tier=flex"},
	"a failed function without an id": {`llm.input_messages.0.message.role=tool
		llm.input_messages.0.message.content={"error": "down"}
		input.value={"contents":[{"role":"user","parts":[{"function_response":{"name":"f","response":{"error":"down"}}}]}]}`,
		`tool:{"error": "down"}! complete=false warning=incomplete`},
	"long metadata": {`metadata={"a":"b","c":"` + strings.Repeat("x", maxMetadataEntryBytes) + `"}`, "metadata=map[a:b] warning=cut_by_server"},
}

func TestWhatLibrariesSend(t *testing.T) {
	for name, c := range libraries {
		s := newSpan(spanOf(c.span), nil)
		if got := summarize(s, s.call()); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func TestAnEmbeddingHasOnlyInput(t *testing.T) {
	for _, count := range []string{"llm.token_count.total=9", "gen_ai.usage.input_tokens=9", "ai.usage.tokens=9"} {
		s := newSpan(spanOf("gen_ai.operation.name=embeddings\n"+count), nil)
		if got := s.usage(reply{}); got == nil || *got != (message.Usage{Prompt: 9}) || len(s.warnings) > 0 {
			t.Errorf("%s: got %v with the warnings %v", count, got, s.warnings)
		}
	}
}

func TestJSONIgnoresUnknownMembers(t *testing.T) {
	for body, valid := range map[string]bool{`{"future":1}`: true, `{"future":1,"resourceSpans":[{"new":{}}]}`: true, `{"resourceLogs":[]}`: false} {
		if err := DecodeJSON([]byte(body), &tracecollector.ExportTraceServiceRequest{}); (err == nil) != valid {
			t.Errorf("%s: got %v", body, err)
		}
	}
}
