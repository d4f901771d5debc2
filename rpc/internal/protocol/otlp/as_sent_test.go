package otlp

import (
	"fmt"
	"strings"
	"testing"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestMediaStayMediaInEachConvention(t *testing.T) {
	const reference = "@@@langfuseMedia:type=application/pdf|id=0123456789012345678901|source=base64_data_uri@@@"
	for part, want := range map[string]string{
		`{"type":"blob","modality":"audio","mime_type":"audio/wav","content":"AAAA"}`:          "audio audio/wav AAAA",
		`{"type":"uri","modality":"video","mime_type":"video/mp4","uri":"gs://b/v"}`:           "file video/mp4 gs://b/v",
		`{"type":"file","modality":"image","file_id":"f"}`:                                     "image  f",
		`{"type":"file","file":{"file_data":"data:application/pdf;base64,AAAA"}}`:              "file application/pdf AAAA",
		`{"type":"file","file":{"file_data":"` + reference + `"}}`:                             "file application/pdf " + reference,
		`{"type":"input_image","image_url":"https://h/i"}`:                                     "image  https://h/i",
		`{"type":"input_file","file_id":"f"}`:                                                  "file  f",
		`{"type":"input_audio","input_audio":{"data":"AAAA","format":"mp3"}}`:                  "audio audio/mp3 AAAA",
		`{"type":"video_url","video_url":{"url":"https://h/v"}}`:                               "file  https://h/v",
		`{"type":"document","source":{"type":"base64","media_type":"text/csv","data":"AAAA"}}`: "file text/csv AAAA",
		`{"inline_data":{"mime_type":"image/png","data":"AAAA"}}`:                              "image image/png AAAA",
		`{"image":{"format":"png","source":{"bytes":"AAAA"}}}`:                                 "image image/png AAAA",
		`{"document":{"format":"pdf","name":"n","source":{"s3Location":{"uri":"s3://b/d"}}}}`:  "file application/pdf s3://b/d",
		`{"type":"image-url","url":"https://h/i"}`:                                             "image  https://h/i",
		`{"type":"video","base64":"AAAA","mime_type":"video/mp4"}`:                             "file video/mp4 AAAA",
		`{"type":"file","source_type":"id","id":"f"}`:                                          "file  f",
		`{"type":"file","mediaType":"image/png","data":{"type":"data","data":"AAAA"}}`:         "image image/png AAAA",
	} {
		parts := `[{"type":"text","text":"Q"},` + part + `]`
		messages := `[{"role":"user","content":` + parts + `}]`
		for _, text := range []string{
			`gen_ai.input.messages=[{"role":"user","parts":` + parts + `}]`,
			"gen_ai.prompt.0.role=user\ngen_ai.prompt.0.content=" + parts,
			"@gen_ai.user.message\ncontent=" + parts,
			flatQuestion + `input.value={"messages":` + messages + `}`,
			"ai.prompt.messages=" + messages,
			"langfuse.observation.input=" + messages,
			`mlflow.spanInputs={"messages":` + messages + `}`,
		} {
			input := newSpan(spanOf(text), nil).call().Input
			if len(input) != 1 || len(input[0].Parts) != 2 || input[0].Text() != "Q" {
				t.Errorf("%s: got %+v", text, input)
				continue
			}
			p := input[0].Parts[1]
			if got := fmt.Sprint(p.Kind, " ", p.MediaType, " ", p.Data, p.URL, p.FileID); got != want {
				t.Errorf("%s: got %q, want %q", text, got, want)
			}
			if chat := message.JSONText(input[0].Chat()); strings.Contains(chat, "base64,@@@") {
				t.Errorf("a reference is rendered as data: %s", chat)
			}
		}
	}
}

func TestCallsKeepWhatWasSent(t *testing.T) {
	const usage = "langfuse.observation.usage_details="
	const surplus = "\ngen_ai.usage.input_tokens=9\ngen_ai.usage.output_tokens=1\ngen_ai.usage.total_tokens=30"
	const fromLiteLLM = "langfuse.observation.cost_details={\"total\":0}\nlangfuse.observation.metadata.litellm_response_cost=0"
	for text, want := range map[string]string{
		`gen_ai.input.messages=[{"role":"user","content":"Q","images":["AAAA"]}]`:                                            "user:Q[imageAAAA]",
		`output.value={"role":"assistant","images":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]}`: ">assistant:[imageAAAA]",
		`ai.response.files=[{"type":"file","mediaType":"image/png","data":"AAAA"}]`:                                          ">assistant:[imageAAAA]",

		usage + `{"input":9,"output":1,"total":10,"total_cost":0}`:            "usage=&{9 1 0 0 0} cost=0",
		usage + `{"prompt_tokens":9,"completion_tokens":1,"cost":0.5}`:        "usage=&{9 1 0 0 0} cost=0.5",
		usage + `{"prompt_tokens":9,"completion_tokens":1,"total_tokens":30}`: "usage=&{9 21 0 0 20}",
		"gen_ai.request.model=gemini-2.5-pro" + surplus:                       "model=gemini-2.5-pro usage=&{9 21 0 0 20}",
		"gen_ai.request.model=claude" + surplus:                               "model=claude usage=&{9 1 0 0 0} warning=tokens",

		fromLiteLLM: "metadata=map[litellm_response_cost:0]",
		fromLiteLLM + "\nlangfuse.observation.metadata.cache_hit=true": "metadata=map[cache_hit:true litellm_response_cost:0] cost=0",
	} {
		s := newSpan(spanOf(text), nil)
		if got := summarize(s, s.call()); got != want {
			t.Errorf("%s:\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestAppendedToolDefinitionsAreTools(t *testing.T) {
	const question = `{"role":"user","content":"Q"}`
	const called = question + `,{"role":"assistant","tool_calls":[{"id":"c","name":"f"}]}`
	const function = `,{"role":"tool","content":{"type":"function","function":{"name":"f","description":"Finds."}}}`
	for list, want := range map[string]string{
		question + function: "1 [f]",
		question + `,{"role":"tool","content":{"name":"g","description":"Gets.","input_schema":{}}}` + function: "1 [g f]",
		question + function + `,{"role":"tool","content":{"type":"web_search"}}`:                                "1 [f web_search]",
		called + `,{"role":"tool","tool_call_id":"c","content":{"function":{"name":"result"}}}` + function:      "3 [f]",
		called + `,{"role":"tool","content":{"type":"lamp"}}`:                                                   "3 []",
	} {
		got := readText("langfuse.observation.type=generation\nlangfuse.observation.input=["+list+"]", Options{})
		if outline := fmt.Sprint(len(got.call.Input), message.ToolNames(got.call.Tools)); outline != want || got.call.Incomplete {
			t.Errorf("%s: got %s with the warnings %v, want %s", list, outline, got.span.warnings, want)
		}
	}
}

func TestGeminiCLIsChunksAreOneReply(t *testing.T) {
	raw := spanOf(`gen_ai.operation.name=generate_content
		gen_ai.input.messages=[{"role":"user","content":"Q"},{"role":"system","content":"A"},{"role":"user","content":"R"}]
		gen_ai.response.finish_reasons=["stop","stop","length"]
		gen_ai.output.messages=[{"role":"system","parts":[{"type":"reasoning","content":"Hm"}]},{"parts":[]},` +
		`{"role":"system","parts":[{"type":"text","content":"B "}]},{"role":"system","parts":[{"type":"text","content":"C"}]}]`)
	raw.Name = detailsEvent
	got := (&Request{}).read(raw, object{"service.name": geminiCLI})
	const want = "user:Q assistant:A user:R >assistant:B C[reasoning]"
	if text := summarize(got.span, got.call); text != want || got.call.FinishReason != "length" {
		t.Errorf("got %s, finished by %s; want %s", text, got.call.FinishReason, want)
	}
}

func TestAliasesCorrectACall(t *testing.T) {
	names := func(all ...string) *logpb.TenantAliasNames { return &logpb.TenantAliasNames{Names: all} }
	own := &logpb.TenantAliases{Model: names("upstream", "engine"), Cost: names("usd", "cost.total"), NotACall: names("cache, local")}
	options := Options{aliases: newAliases(own)}
	const call = "gen_ai.operation.name=chat\ngen_ai.response.model=smart\n"
	for text, want := range map[string]string{
		call + "x.engine=b\nx.upstream=a\nx.USD=0.5\nllm.cost.total=2": "model=a cost=0.5",
		call + `x.metadata={"engine":"b","usd":0.25}`:                  "model=b cost=0.25",
		call + "x.usd=0":                        "model=smart",
		call + "llm.cost.total=0":               "model=smart",
		call + "x.usd=0\ngen_ai.usage.cost=0.5": "model=smart cost=0.5",
		call + "x.usd=free":                     "model=smart warning=unreadable",
		call + "name=cache, local copy":         "model=smart",
	} {
		got := readText(text, options)
		if summary := summarize(got.span, got.call); summary != want {
			t.Errorf("%s:\n got %s\nwant %s", text, summary, want)
		}
	}
	const tokens = "\ngen_ai.usage.input_tokens=9"
	for _, text := range []string{call + tokens, "gen_ai.operation.name=embeddings" + tokens, bothBodies, "x.span.type=llm"} {
		got := readText(text+"\nname=cache, local", options)
		isCounted := got.call != nil || got.kept.TokenUsage != nil || got.kept.StatedUsage != nil
		if isCounted || got.kept.Kind != "other" || len(got.kept.Attributes) < 2 || len(got.span.warnings) > 0 {
			t.Errorf("%s: got the call %v and the span %v", text, got.call, got.kept.StoredSpan)
		}
	}
}
