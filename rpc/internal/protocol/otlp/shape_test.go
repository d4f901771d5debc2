package otlp

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

const (
	someMessages = `[{"role":"system","content":"S"},{"role":"user","content":"Q"}]`
	chatRequest  = `{"model":"m","messages":` + someMessages + `}`
	chatReply    = `{"id":"r","choices":[{"message":{"role":"assistant","content":"A"}}],"usage":{"prompt_tokens":2,"completion_tokens":1}}`
	bothBodies   = "x.a=" + chatRequest + "\nx.b=" + chatReply + "\n"
	wholeCall    = "system:S user:Q >assistant:A model=m usage=&{2 1 0 0 0}"
	statedChat   = "gen_ai.operation.name=chat\n"
	answeredChat = statedChat + "gen_ai.completion=A\n"
	suspect      = "no call warning=unreadable"
	keptAsText   = " >assistant:A complete=false warning=unreadable"
)

// readText reads a span of spanOf. The attribute `name` is also its name, and `error.type` makes it fail.
func readText(text string, o Options) reading {
	raw := spanOf(text)
	raw.Name = attribute(raw, "name").GetStringValue()
	if attribute(raw, "error.type") != nil {
		raw.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
	}
	return (&Request{options: o}).read(raw, nil)
}

// The names that begin with x are invented. The values have the forms of providers.
var shapes = map[string]struct{ span, want string }{
	"OpenAI":         {bothBodies, wholeCall},
	"Python's form":  {strings.ReplaceAll(bothBodies, `"`, "'"), wholeCall},
	"encoded twice":  {"x.a=" + strconv.Quote(chatRequest) + "\nx.b=" + strconv.Quote(chatReply), wholeCall},
	"one attribute":  {`x={"args":[` + chatRequest + `],"returned":` + chatReply + `}`, wholeCall},
	"in events":      {"@sent\nbody=" + chatRequest + "\n@received\nbody=" + chatReply, wholeCall},
	"after a stream": {"x.a=" + chatRequest + strings.Repeat("\n@chunk\nn=1", maxShapeEvents) + "\n@received\nbody=" + chatReply, wholeCall},
	"Anthropic": {`x.a={"model":"m","system":"S","messages":[{"role":"user","content":"Q"}]}
		x.b={"type":"message","role":"assistant","content":[{"type":"text","text":"A"}],"usage":{"input_tokens":2,"output_tokens":1}}`, wholeCall},
	"Gemini": {`x.a={"systemInstruction":{"parts":[{"text":"S"}]},"contents":[{"role":"user","parts":[{"text":"Q"}]}]}
		x.b={"modelVersion":"m","candidates":[{"content":{"role":"model","parts":[{"text":"A"}]}}],` +
		`"usageMetadata":{"promptTokenCount":2,"candidatesTokenCount":1}}`, wholeCall},
	"Bedrock": {`x.a={"modelId":"m","system":[{"text":"S"}],"messages":[{"role":"user","content":[{"text":"Q"}]}]}
		x.b={"output":{"message":{"role":"assistant","content":[{"text":"A"}]}},"usage":{"inputTokens":2,"outputTokens":1}}`, wholeCall},
	"Responses": {`x.a={"model":"m","instructions":"S","input":"Q"}
		x.b={"object":"response","output":[{"role":"assistant","content":"A"}],"usage":{"input_tokens":2,"output_tokens":1}}`, wholeCall},
	"Ollama": {"x.a=" + chatRequest + `
		x.b={"message":{"role":"assistant","content":"A"},"done_reason":"stop","prompt_eval_count":2,"eval_count":1}`, wholeCall},
	"a stream": {"x.a=" + chatRequest + `
		x.b=[{"choices":[{"delta":{"content":"A"}}]},{"usage":{"prompt_tokens":2,"completion_tokens":1}}]`, wholeCall},
	"flattened": {`x.messages.0.role=user
		x.messages.0.content=Q
		x.system=openai
		x.systemPrompt=S
		x.modelName=m
		x.response.text=A
		x.tokens.input=2
		x.tokens.output=1`, wholeCall},
	"a failed request":        {"error.type=429\nx.a=" + chatRequest, "system:S user:Q model=m"},
	"bodies beside GenAI":     {statedChat + bothBodies, wholeCall},
	"a fuller request":        {statedChat + `gen_ai.input.messages=[{"role":"user","content":"Q"}]` + "\n" + bothBodies, wholeCall},
	"bodies in a wrapper":     {statedChat + `input.value={"req":` + chatRequest + "}\n" + `output.value={"raw":` + chatReply + "}", wholeCall},
	"bodies in gen_ai.prompt": {statedChat + "gen_ai.prompt=" + chatRequest + "\ngen_ai.completion=" + chatReply, wholeCall},
	"MLflow":                  {"mlflow.spanType=\"CHAT_MODEL\"\nmlflow.spanInputs=" + chatRequest + "\nmlflow.spanOutputs=" + chatReply, wholeCall},
	"hidden content":          {statedChat + "input.value=__REDACTED__\nx.a=" + chatRequest, "model=m"},
	"a key in the request":    {strings.Replace(bothBodies, `"model"`, `"api_key":"k","model"`, 1), wholeCall + " warning=credential"},
	"a type, and texts":       {"x.span.type=LLM\nx.model=m\nx.input=Q\nx.output=A", "user:Q >assistant:A model=m complete=false warning=incomplete"},
	"a tool call in other keys": {statedChat + `gen_ai.output.messages=[{"role":"assistant","parts":[]}]
		gen_ai.completion.0.function_call.name=f`, ">assistant:<f>"},
	"an SDK's failed request": {statedChat + "gen_ai.request.model=m\nhttp.request.method=POST\nerror.type=529", "model=m"},

	"facts inside the reply": {"x.input=" + someMessages + `
		x.output=[{"role":"assistant","content":"A","metadata":{"model":"m","usage":{"input_tokens":2,"output_tokens":1}}}]`, wholeCall},
	"parts as JSON text": {"x.a=" + chatRequest + `
		x.response.content=[{"type":"text","text":"A"}]
		x.response.usage={"input_tokens":2,"output_tokens":1}`, wholeCall},
	"a model's own list": {"x.a=" + chatRequest + `
		x.response.content=[{"type":"car"}]
		x.response.finish_reason=stop`, `system:S user:Q >assistant:[{"type":"car"}] model=m`},
	"printed objects": {"x.a={'model': 'm', 'messages': [SystemMessage(content='S'), M(role=<R.U: 'user'>, parts=[TextPart(text='Q')])]}\nx.b=" +
		chatReply, wholeCall},
	"a framework's tool parts": {answeredChat + `gen_ai.input.messages=[{"role":"ai","parts":[{"kind":"FunctionCallPart","tool_name":"f","args":{}}]},` +
		`{"role":"tool","parts":[{"tool-return":{"output":"R","error":true}}]}]`, "assistant:<f> tool:R! >assistant:A"},
	"an unknown output part": {"x.a=" + chatRequest + `
		x.output={"role":"assistant","content":[{"act":{"do":"f"}}]}`, "system:S user:Q >assistant:[other] model=m warning=unreadable"},
	"a failure with a type":  {"error.type=429\nx.span.type=llm\nx.input=" + someMessages, "system:S user:Q"},
	"a failure with a key":   {"error.type=429\nx.llm.input=" + someMessages, "system:S user:Q"},
	"a failure with a name":  {"error.type=429\nname=ask_llm\nx.input=" + someMessages, suspect},
	"a function that failed": {"error.type=429\nx.input=" + someMessages, "no call"},

	"a chain":             {"x.span_type=llm_chain\n" + bothBodies, "no call"},
	"an agent":            {"name=Agent.run\n" + bothBodies, "no call"},
	"an agent's state":    {"x.input=" + chatRequest + "\n" + `x.output=[{"role":"user","content":"Q"},{"role":"assistant","content":"A"}]`, "no call"},
	"an HTTP span":        {"http.request.method=POST\n" + bothBodies, "no call"},
	"a database span":     {"db.system=redis\n" + bothBodies, "no call"},
	"baggage":             {statedChat + "name=POST\ngen_ai.request.model=m\nhttp.request.method=POST\nerror.type=500", "no call"},
	"routing":             {"name=route m\ngen_ai.request.model=m", "no call"},
	"a name":              {"name=llm.chat", "no call"},
	"a car":               {"car.model=T\nx.request={\"user\":{\"role\":\"user\"}}", "no call"},
	"a function":          {"x.input=" + someMessages + "\nx.output=A", "no call"},
	"only a type":         {"x.span.kind=llm", suspect},
	"only tokens":         {"x.model=m\nx.prompt_tokens=2", suspect},
	"only a reply":        {"x.b=" + chatReply, suspect},
	"printed messages":    {"x.model=m\nx.a=[Message(role='user', text='Q')]", suspect},
	"a request cut short": {"x.model=m\nx.a=" + chatRequest[:45], suspect},

	"a plain prompt":      {answeredChat + "gen_ai.prompt=Q", "user:Q >assistant:A"},
	"a user's JSON":       {answeredChat + `gen_ai.input.messages=[{"role":"user","content":"{\"a\":1}"}]`, `user:{"a":1} >assistant:A`},
	"a model's JSON":      {statedChat + `output.value={"model":"T","input_tokens":4}`, `>assistant:{"model":"T","input_tokens":4}`},
	"a printed request":   {answeredChat + `input.value={"prompt":"Request(text='Q')"}`, "user:Request(text='Q')" + keptAsText},
	"a transcript":        {answeredChat + "gen_ai.prompt=system: S user: Q", "user:system: S user: Q" + keptAsText},
	"unknown structure":   {answeredChat + `gen_ai.prompt=[{"by":"me"}]`, `user:[{"by":"me"}]` + keptAsText},
	"messages as content": {answeredChat + "gen_ai.prompt.0.content=" + someMessages, "user:" + someMessages + keptAsText},
	"texts without roles": {answeredChat + `gen_ai.prompt=["S","Q"]`, "user:S user:Q >assistant:A complete=false warning=incomplete"},
}

func TestShapeDecidesWhatASpanIs(t *testing.T) {
	for name, c := range shapes {
		r := readText(c.span, Options{})
		got := summarize(r.span, cmp.Or(r.call, &request.Call{}))
		if r.call == nil {
			got = strings.TrimSpace("no call " + got)
		}
		if got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
		if kept := fmt.Sprint(r.kept.Attributes, r.kept.Input); c.want == wholeCall && strings.Contains(kept, "Q") {
			t.Errorf("%s: the span keeps a copy of the prompt: %s", name, kept)
		}
	}
}

func TestAliasesFindTheUserAndTheSession(t *testing.T) {
	own := &logpb.TenantAliases{User: []string{"shop.customer"}, Session: []string{"ticket_no"}, Ignore: []string{"worker.session_id"}}
	for text, want := range map[string]string{
		"x.userId=u\nx.chat.conversation.id=s":                             "u/s",
		"X-USER-ID=u\nx.SessionID=\"s\"":                                   "u/s",
		`x.metadata={"user":{"id":7},"configurable":{"thread_id":"s"}}`:    "7/s",
		"x.metadata={'user_id': 'u'}":                                      "u/",
		"x.user_api_key_user_id=o\nx.user_api_key_end_user_id=u":           "u/",
		"x.user_api_key_user_id=o\nllm.user=u":                             "u/",
		"x.user_api_key_user_id=o":                                         "/",
		"x.user_id=v\nuser.id=u\nx.conversation_id=t\nsession.id=s":        "u/s",
		strings.Replace(bothBodies, `"model"`, `"user":"u","model"`, 1):    "u/",
		"db.user=d\ndb.session.id=d\nthread.id=1\nmcp.session.id=m":        "/",
		"db.system=redis\nuser=d\nsession_id=d":                            "/",
		"superuser_id=x\nis_new_user=yes\nuser_id=None\nsession_id=":       "/",
		`tool.parameters={"user_id":"x"}` + "\ngen_ai.prompt.0.user=hello": "/",
	} {
		for _, a := range []aliases{{}, newAliases(own)} {
			if l := readText(text, Options{aliases: a}).link; l.User+"/"+l.Session != want {
				t.Errorf("%q: got %s/%s, want %s", text, l.User, l.Session, want)
			}
		}
	}
	for text, want := range map[string]string{
		"user.id=v\nmy.shopCustomer=u\n" + `metadata={"TicketNo":4}`: "u/4",
		"workshop.customer=x\nworker.session.id=x":                   "/",
	} {
		if l := readText(text, Options{aliases: newAliases(own)}).link; l.User+"/"+l.Session != want {
			t.Errorf("%q with the tenant's names: got %s/%s, want %s", text, l.User, l.Session, want)
		}
	}
}

func TestADKWarnsOnlyOfModelsWhoseReasoningItDoubles(t *testing.T) {
	const span = statedChat + "gcp.vertex.agent.invocation_id=e\ngen_ai.usage.output_tokens=27\ngen_ai.usage.reasoning.output_tokens="
	for _, c := range []struct {
		model, reasoning string
		want             bool
	}{
		{"openai/o3", "5", true}, {"gpt-5", "5", true}, {"gemini/gemini-2.5-pro", "5", true},
		{"openai/o3", "0", false}, {"openai/o3", "20", false}, {"gemini-2.5-pro", "5", false}, {"claude-sonnet-4-5", "5", false},
	} {
		got := readText(span+c.reasoning+"\ngen_ai.request.model="+c.model, Options{}).span.warnings
		if ingest.HasReason(got, tokens) != c.want {
			t.Errorf("%+v: got the warnings %v", c, got)
		}
	}
}

func TestASearchThatMayHaveMissedACallWarns(t *testing.T) {
	deep := "x.z=" + strings.Repeat(`{"a":`, maxShapeDepth) + chatReply + strings.Repeat("}", maxShapeDepth)
	for text, want := range map[string]bool{
		"name=llm\n" + deep: true,
		statedChat + deep:   true,
		statedChat + strings.Repeat("@log\nn=1\n", maxShapeEvents) + "@received\nbody=" + chatReply: true,
		bothBodies + deep:        false,
		"name=checkout\n" + deep: false,
	} {
		if got := readText(text, Options{}).span.warnings; ingest.HasReason(got, cutByServer) != want {
			t.Errorf("%s: got the warnings %v", text, got)
		}
	}
}
