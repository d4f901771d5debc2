package otlp

import (
	"fmt"
	"math"
	"strings"
	"testing"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// keptOf returns the warnings of a span, and all that would be stored of it.
func keptOf(raw *tracepb.Span) (warnings, kept string) {
	got := (&Request{}).read(raw, nil)
	for _, w := range got.kept.Warnings {
		warnings += w.Reason + ": " + w.Message + "\n"
	}
	kept = fmt.Sprint(got.kept.Input, got.kept.Output, got.kept.Attributes, got.kept.Documents, got.link.Labels)
	if c := got.call; c != nil {
		kept += fmt.Sprint(c.Parameters, c.Metadata, c.Tools, describe(c.Input))
	}
	return warnings, kept
}

const (
	chatAttributes  = "gen_ai.operation.name=chat\ngen_ai.request.model=m\n"
	oneDocument     = "openinference.span.kind=RETRIEVER\nretrieval.documents.0.document.content=text\nretrieval.documents.0.document."
	retrieverOutput = "langfuse.observation.type=retriever\nlangfuse.observation.output="
)

func TestAValueThatIsNotReadIsKeptWithAWarning(t *testing.T) {
	cases := map[string]string{
		chatAttributes + `tag.tags=["zq`:                                   "cut_by_sender: tag.tags was left out",
		chatAttributes + `gen_ai.response.finish_reasons=["zq`:             "cut_by_sender: gen_ai.response.finish_reasons",
		chatAttributes + `gen_ai.tool.definitions=[{"name":"zq`:            "cut_by_sender: the list of tool definitions",
		chatAttributes + `llm.tools.0.tool.json_schema={"name":"zq`:        "cut_by_sender: a tool definition",
		chatAttributes + costDetailsKey + `={"total":"zq"}`:                "unreadable: an entry of " + costDetailsKey,
		chatAttributes + firstTokenKey + "=zq":                             "unreadable: " + firstTokenKey,
		oneDocument + `metadata={"source":"zq`:                             "cut_by_sender: the metadata of a document",
		oneDocument + "score=zq":                                           "unreadable: the score of a document",
		retrieverOutput + `[{"id":7,"body":"zq"}]`:                         "unreadable: a document has no text",
		retrieverOutput + `[{"hit":{"passage":"zq"}}]`:                     "unreadable: a document has no text",
		retrieverOutput + `{"hits":[{"text":"zq"}]}`:                       "unreadable: the list of documents",
		retrieverOutput + `[{"page_content":"zq`:                           "cut_by_sender: the list of documents in langfuse.observation.output was",
		"openinference.span.kind=CHAIN\ninput.value=zq\ndropped":           "cut_by_sender: the SDK dropped attributes",
		chatAttributes + "tag.tags=[zq] one\nmetadata=null":                "",
		retrieverOutput + `[{"id":"zq","rank":1,"metadata":{"page":"2"}}]`: "",
	}
	for _, key := range amountKeys {
		cases[chatAttributes+key+"=zq"] = "unreadable: " + key + " was left out"
	}
	for _, key := range objectKeys {
		cases[chatAttributes+key+"=zq"] = "unreadable: " + key + " was left out"
		cases[chatAttributes+key+`={"a":"zq`] = "cut_by_sender: " + key + " was left out"
	}
	for text, want := range cases {
		if warnings, kept := keptOf(spanOf(text)); !strings.HasPrefix(warnings, want) || want == "" && warnings != "" || !strings.Contains(kept, "zq") {
			t.Errorf("%q\nhas the warnings %q, want %q, and keeps %s", text, warnings, want, kept)
		}
	}
	raw := spanOf(chatAttributes + "gen_ai.usage.cost=1")
	raw.Attributes[2].Value.Value = &commonpb.AnyValue_DoubleValue{DoubleValue: math.NaN()}
	if warnings, _ := keptOf(raw); !strings.Contains(warnings, "gen_ai.usage.cost was left out: it is NaN") {
		t.Errorf("a cost of NaN has the warnings %q", warnings)
	}
}

func TestCredentialsAreNotStored(t *testing.T) {
	for _, attribute := range []string{
		"http.request.header.authorization=Bearer zq", "http.request.header.Cookie=zq", "http.response.header.set_cookie=zq",
		"http.request.header.x-goog-api-key=zq", "http.request.header.x-vault-token=zq", "gen_ai.request.api_key=zq", "metadata.client_secret=zq",
		"url.full=https://h.test/stays?alt=sse&key=zq", "url.full=https://ada:zq@h.test/stays", "llm.headers={'Authorization': 'Bearer zq', 'X': 'stays'}",
		`llm.invocation_parameters={"stays":1,"extra_headers":{"X-Auth":"zq"}}`, `llm.invocation_parameters={"stays":1,"api_key":"zq`,
		`gen_ai.request.extra_headers={"api-key":["zq"],"x":"stays"}`, `metadata={"configurable":{"openai_api_key":"zq"},"a":"stays"}`,
		`input.value={"messages":[{"role":"user","content":"stays"}],"aws_secret_access_key":"zq"}`, "@request\nauthorization=zq",
		`http.request.headers=[["authorization","zq"],["accept","stays"]]`, `http.request.headers=["X-Functions-Key: zq","Accept: stays"]`,
		`http.request.headers=[{"name":"Helicone-Auth","value":"zq"},{"name":"accept","value":"stays"}]`,
		`llm.headers=[(b'authorization', b'zq'), (b'accept', b'stays')]`, `metadata={"headers": [["x-api-key","zq"]],"a":"stays"}`,
		"rpc.grpc.request.metadata.x-functions-key=zq", "rpc.grpc.request.metadata.helicone-auth=zq",
		"x-functions-key=zq", "X-Vault-Token=zq", `x-functions-key=["zq"]`, "Helicone-Auth=Bearer zq",
		"@request\nx-functions-key=zq",
		"url.full=https://h.test/stays?code=zq-dummy-key-of-a-function", "url.query=code=zq-dummy-key-of-a-function&v=stays",
	} {
		warnings, kept := keptOf(spanOf(chatAttributes + attribute))
		if !strings.Contains(warnings, "credential: ") || strings.Contains(kept+warnings, "zq") ||
			strings.Contains(attribute, "stays") != strings.Contains(kept, "stays") {
			t.Errorf("%q\nhas the warnings %q, and keeps %s", attribute, warnings, kept)
		}
	}
	for _, text := range []string{
		chatAttributes + "gen_ai.request.stop_token=zq\nhttp.request.header.idempotency-key=zq\nllm.headers=None\napi_key=REDACTED",
		chatAttributes + `input.value={"messages":[{"role":"user","content":"{\"password\":\"zq\"}"}]}`,
		chatAttributes + "session_key=zq", chatAttributes + "cache.key=zq", chatAttributes + "prompt_cache_key=zq",
		chatAttributes + "cache-key=zq", chatAttributes + "x-idempotency-key=zq", chatAttributes + "x-shop.cache.key=zq",
		chatAttributes + "prior_auth=zq", chatAttributes + "shop.needs-auth=zq", chatAttributes + "x-shop=zq",
		chatAttributes + "url.query=code=zq", chatAttributes + "rpc.grpc.request.metadata.x-shop=zq",
		chatAttributes + `http.request.headers=[["idempotency-key","zq"],"authorization"]`,
		chatAttributes + `input.value=Is {'password': 'zq'} safe?`,
		chatAttributes + `llm.invocation_parameters={"response_format":{"password":"zq"}}`,
		"openinference.span.kind=TOOL\n" + `input.value={"password":"zq"}`,
	} {
		if warnings, kept := keptOf(spanOf(text)); strings.Contains(warnings, "credential") || !strings.Contains(kept, "zq") {
			t.Errorf("%q\nhas the warnings %q, and keeps %s", text, warnings, kept)
		}
	}
}

func TestAMaskedHeaderStillNamesTheUserAndTheSession(t *testing.T) {
	own := &logpb.TenantAliases{User: []string{"x-customer-key"}, Session: []string{"x-session-key"}}
	for _, kind := range []string{chatAttributes, "openinference.span.kind=CHAIN\n"} {
		got := readText(kind+"x-customer-key=u\nx-session-key=s", Options{aliases: newAliases(own)})
		if got.link.User != "u" || got.link.Session != "s" || got.kept.Attributes["x-session-key"] != "[credential]" {
			t.Errorf("%q: got the scope %+v, and the attributes %v", kind, got.link.Scope, got.kept.Attributes)
		}
	}
}
