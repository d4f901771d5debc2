package otlp

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// spanOf reads lines of KEY=VALUE. A line `@NAME` begins a span event, and `dropped` says that attributes were dropped.
func spanOf(text string) *tracepb.Span {
	s := &tracepb.Span{TraceId: []byte("0123456789abcdef"), SpanId: []byte("01234567"), Name: "step"}
	into := &s.Attributes
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		if name, ok := strings.CutPrefix(key, "@"); ok {
			s.Events = append(s.Events, &tracepb.Span_Event{Name: name})
			into = &s.Events[len(s.Events)-1].Attributes
		} else if key == "dropped" {
			s.DroppedAttributesCount = 1
		} else {
			*into = append(*into, &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: value}}})
		}
	}
	return s
}

func describe(messages []message.Message) (text string) {
	for _, m := range messages {
		text += fmt.Sprintf(" %c:%s%s", m.Role[0], m.ToolCallID, m.Text())
		for _, c := range m.ToolCalls {
			text += fmt.Sprintf("<%s %s%s%s>", c.ID, c.Name, c.Arguments, c.Handoff)
		}
	}
	return text
}

func translate(text string) (got string) {
	r := &Request{}
	raw := spanOf(text)
	r.addEvaluations(raw, nil)
	read := r.readSpan(raw, nil)
	r.addSpan(read)
	var executions []*request.Execution
	if read.execution != nil {
		executions = append(executions, read.execution)
	}
	if c := read.call; c != nil {
		executions = unpairedResults(c)
		if got += c.SessionKey + c.CallID + describe(c.Input) + " ->" + describe(c.Output); c.Usage != nil {
			got += fmt.Sprintf(" %d+%d", c.Usage.Prompt, c.Usage.Completion)
		}
	}
	for _, e := range executions {
		result, _ := json.Marshal(e.Result) // a string or nil
		got += fmt.Sprintf("%s %s%s %s", e.ToolCallID, e.Name, e.Arguments, result)
	}
	return strings.TrimSpace(got + " " + r.Message())
}

// The spans are written from the conventions, not captured.
var conventions = map[string]struct{ span, want string }{
	"GenAI attributes": {`gen_ai.operation.name=chat
		gen_ai.system_instructions=[{"type":"text","content":"S"}]
		gen_ai.input.messages=[{"role":"user","parts":[{"type":"text","content":"Q"}]}]
		gen_ai.output.messages=[{"role":"assistant","parts":[{"type":"tool_call","id":"c","name":"transfer_to_cabin"}]}]
		gen_ai.usage.input_tokens=3
		gen_ai.usage.cache_read.input_tokens=90`, "s:S u:Q -> a:<c transfer_to_cabincabin> 93+0"},
	"a transfer of money is a tool": {`gen_ai.operation.name=chat
		gen_ai.output.messages=[{"role":"assistant","tool_calls":[{"name":"transfer_to_savings","arguments":{"eur":5}}]}]`, `-> a:< transfer_to_savings{"eur":5}>`},
	"span events with Bedrock blocks": {`gen_ai.operation.name=chat
		@gen_ai.user.message
		content=[{"text":"Q"}]
		@gen_ai.assistant.message
		content=[{"toolUse":{"toolUseId":"c","name":"f","input":{}}}]
		@gen_ai.tool.message
		content=[{"toolResult":{"toolUseId":"c","content":[{"text":"T"}]}}]
		@gen_ai.choice
		message=[{"text":"A"}]`, "u:Q a:<c f{}> t:cT -> a:A"},
	"a tool span with events": {`gen_ai.operation.name=execute_tool
		gen_ai.tool.name=f
		@gen_ai.tool.message
		content={"a":1}
		@gen_ai.choice
		message=T`, `f{"a":1} "T"`},
	"content events": {`gen_ai.request.model=m
		@gen_ai.content.prompt
		gen_ai.prompt=Q
		@gen_ai.content.completion
		gen_ai.completion={"answer":1}`, `u:Q -> a:{"answer":1}`},
	"events in an attribute": {`gen_ai.operation.name=chat
		events=[{"event.name":"gen_ai.user.message","content":"Q"},{"event.name":"gen_ai.choice","message":{"role":"assistant","content":"A"}}]`, "u:Q -> a:A"},
	"request and response data": {`request_data={"messages":[{"role":"user","content":"Q"}]}
		response_data={"message":{"role":"assistant","content":"A"},"usage":{"prompt_tokens":2,"completion_tokens":1}}`, "u:Q -> a:A 2+1"},
	"Gemini bodies": {`gen_ai.request.model=m
		gcp.vertex.agent.session_id=k
		gcp.vertex.agent.llm_request={"config":{"system_instruction":"S"},"contents":[{"role":"user","parts":[{"text":"Q"}]}]}
		gcp.vertex.agent.llm_response={"content":{"role":"model","parts":[{"text":"A"}]}}`, "k s:S u:Q -> a:A"},
	"OpenLLMetry sorts indexes as numbers": {`llm.request.type=chat
		gen_ai.prompt.10.content=[1,2]
		gen_ai.prompt.9.role=assistant
		gen_ai.prompt.9.content=[{"type":"text","text":"A"}]
		gen_ai.completion.0.content=B`, "a:A u:[1,2] -> a:B"},
	"OpenInference with dropped attributes": {`openinference.span.kind=LLM
		dropped
		llm.input_messages.0.message.content=old
		input.value={"messages":[[{"lc":1,"kwargs":{"type":"human","content":"Q"}}]]}
		output.value={"generations":[[{"message":{"kwargs":{"type":"ai","content":"A","usage_metadata":{"input_tokens":2}}}}]],"llm_output":{"id":"r"}}`, "r u:Q -> a:A 2+0"},
	"hidden content": {`openinference.span.kind=LLM
		input.value=__REDACTED__
		output.value=__REDACTED__`, "->"},
	"Vercel": {`ai.operationId=ai.streamText.doStream
		ai.prompt.messages=[{"role":"user","content":"Q"}]
		ai.response.toolCalls=[{"toolCallId":"c","toolName":"f","args":"{}"}]`, "u:Q -> a:<c f{}>"},
	"Langfuse with structured output": {`langfuse.observation.type=generation
		langfuse.observation.input=Q
		langfuse.observation.output={"id":"order-1"}
		langfuse.observation.usage_details={"input":2,"output":1}`, `u:Q -> a:{"id":"order-1"} 2+1`},
	"a decorated tool": {`traceloop.span.kind=tool
		traceloop.entity.input={"args":[],"kwargs":{"a":1}}
		traceloop.entity.output="T"`, `step{"a":1} "T"`},
	"a masked session id is no key": {`gen_ai.operation.name=chat
		gen_ai.conversation.id=__REDACTED__
		session.id=[Scrubbed due to 'session']
		gen_ai.prompt=Q`, "u:Q ->"},
	"elided content": {`gen_ai.operation.name=generate_content
		@gen_ai.user.message
		content=<elided>
		@gen_ai.choice
		content=<elided>`, "->"},
	"a placeholder of Logfire":      {"gen_ai.operation.name=chat\nlogfire.span_type=pending_span", ""},
	"a completion of OpenInference": {"openinference.span.kind=LLM\nllm.prompts=Q\noutput.value=A", "u:Q -> a:A"},
	"dropped attributes and a body of Python objects": {`openinference.span.kind=LLM
		dropped
		input.value={"messages":["ChatMessage(role=<MessageRole.USER: 'user'>)"]}
		llm.input_messages.7.message.content=a reply that lost its role
		llm.input_messages.8.message.role=user
		llm.input_messages.8.message.content=Q
		output.value=assistant: A
		llm.output_messages.0.message.content=A`,
		"u:Q -> a:A span 3031323334353637: the SDK dropped attributes; raise OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT"},
	"a result of text blocks": {`gen_ai.tool.name=f
		gen_ai.tool.call.result=[{"text":"T"},{"type":"text","text":"U"}]`, `f "T\nU"`},
	"a result with a member text": {`gen_ai.tool.name=f
		gen_ai.tool.call.result=[{"id":1,"text":"T"}]`, `f "[{\"id\":1,\"text\":\"T\"}]"`},
	"a ToolOutput": {`openinference.span.kind=TOOL
		input.value={"kwargs":{"a":1}}
		output.value={"blocks":[{"text":"T"}],"tool_name":"f","raw_input":{}}`, `step{"a":1} "T"`},
	"results without their calls": {`gen_ai.operation.name=chat
		gen_ai.input.messages=[{"role":"tool","tool_call_id":"b","content":"S"},"Q",{"role":"tool","tool_call_id":"c","content":"T"}]`, `t:bS u:Q t:cT ->c  "T"`},
	"a completion of LlamaIndex": {`@LLMCompletionEndEvent
		prompt=Q
		response.text=null
		response.raw.id=null
		response.additional_kwargs.prompt_tokens=2`, "u:Q -> a:null 2+0"},
	"a stream of LlamaIndex": {`@LLMChatStartEvent
		messages=[{"role":"user","blocks":[{"block_type":"text","text":"Q"}]}]`, "u:Q -> span 3031323334353637: the output was left out: " + errStreamNotExported.Error()},
	"totals of an agent": {"gen_ai.operation.name=invoke_agent\ngen_ai.request.model=m\ngen_ai.usage.input_tokens=9", ""},
	"embeddings":         {"gen_ai.operation.name=embeddings\ngen_ai.request.model=m", ""},
	"JSON that is too deep": {"gen_ai.operation.name=chat\ngen_ai.input.messages=" + strings.Repeat("[", maxDepth+1),
		"-> span 3031323334353637: gen_ai.input.messages was left out: the JSON has more than 200 levels or 1000000 values"},
}

func TestConventions(t *testing.T) {
	for name, c := range conventions {
		if got := translate(c.span); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func FuzzTranslationIsDeterministic(f *testing.F) {
	for _, c := range shapes {
		f.Add(c.span)
	}
	for _, c := range conventions {
		f.Add(c.span)
	}
	f.Fuzz(func(t *testing.T, span string) {
		if a, b := translate(span), translate(span); a != b {
			t.Errorf("got %q, then %q", a, b)
		}
	})
}
