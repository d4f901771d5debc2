package apitest

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Parts of requests, with the fields of the providers' SDKs. Each SECRET must not be stored, and each KEPT must.
const (
	plantedTools = `[{"type":"mcp","server_label":"KEPT","server_url":"https://h.test/KEPT?api_key=SECRET","authorization":"SECRET",` +
		`"headers":{"X-Shop-Pass":"SECRET"}},` +
		`{"type":"shell","name":"KEPT","environment":{"network_policy":{"domain_secrets":[{"domain":"h.test","value":"SECRET"}]}}},` +
		`{"mcpServers":[{"name":"KEPT","streamableHttpTransport":{"url":"https://h.test?token=SECRET","headers":{"X":"SECRET"}}}]},` +
		`{"retrieval":{"externalApi":{"endpoint":"KEPT","apiAuth":{"apiKeyConfig":{"apiKeyString":"SECRET"}},` +
		`"authConfig":{"oauthConfig":{"accessToken":"SECRET"}}}}},` +
		`{"type":"function","name":"login","parameters":{"properties":{"api_key":{"type":"string","default":"KEPT"}}}}]`
	plantedSettings = `"prompt_cache_key":"KEPT","api_key":"SECRET","aws_secret_access_key":"SECRET","aws_web_identity_token":"SECRET",` +
		`"extra_headers":{"X-Shop-Pass":"SECRET"},"mcp_servers":[{"name":"KEPT","authorization_token":"SECRET"}],` +
		`"data_sources":[{"parameters":{"index_name":"KEPT","authentication":{"type":"api_key","key":"SECRET"}}}]`
	plantedMCP      = `[{"type":"mcp","server_label":"KEPT","authorization":"SECRET"}]`
	plantedQuestion = `{"role":"user","content":"{\"password\":\"KEPT\"}"}`
	plantedFound    = `{"type":"tool_search_output","call_id":"c","tools":` + plantedMCP + `}`
	plantedAdded    = `{"type":"additional_tools","role":"developer","tools":` + plantedMCP + `}`
	plantedRequest  = `{"model":"m","input":[` + plantedFound + `,` + plantedQuestion + `],"tools":` + plantedTools + `}`
	plantedAdding   = `{"model":"m","input":[` + plantedAdded + `,` + plantedQuestion + `]}`
	plantedChat     = `"model":"m","messages":[` + plantedQuestion + `]`
	plantedAnswer   = `{"role":"assistant","content":"KEPT"}`
	plantedReply    = `{"id":"KEPT","object":"chat.completion","choices":[{"message":` + plantedAnswer + `}],` +
		`"usage":{"prompt_tokens":9,"completion_tokens":1}}`
	plantedGeneration = `"traceId":"KEPT","id":"KEPT","type":"GENERATION","model":"m","startTime":"2026-03-01T09:00:00Z",` +
		`"endTime":"2026-03-01T09:00:01Z","output":"KEPT","modelParameters":{` + plantedSettings + `},"input":` + plantedRequest
)

// The routes of a wayIn that are no path of the HTTP API.
const (
	viaImport        = "import"
	viaImportAsCalls = "import --as-calls"
	viaTransport     = "transport"
)

type wayIn struct{ name, route, body string }

// plantedSpan returns OTLP's JSON of a span or a log record with attributes, which are keys and values in turn.
func plantedSpan(id int, pairs ...string) string {
	var attributes []string
	for i := 0; i < len(pairs); i += 2 {
		attributes = append(attributes, message.JSONText(obj{"key": pairs[i], "value": obj{"stringValue": pairs[i+1]}}))
	}
	return fmt.Sprintf(`{"traceId":"%032x","spanId":"%016[1]x","name":"step","startTimeUnixNano":"1772355600000000000",`+
		`"endTimeUnixNano":"1772355601000000000","attributes":[%s]}`, id, strings.Join(attributes, ","))
}

func plantedSpans(id int, pairs ...string) string {
	return `{"resourceSpans":[{"scopeSpans":[{"spans":[` + plantedSpan(id, pairs...) + `]}]}]}`
}

func plantedCallSpan(id int, pairs ...string) string {
	return plantedSpans(id, append(pairs, "openinference.span.kind", "LLM", "llm.model_name", "m", "output.value", plantedReply)...)
}

func plantedLog(id int, event string, pairs ...string) string {
	record := plantedSpan(id, append(pairs, "event.name", event)...)
	return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + record + `]}]}]}`
}

// waysIn returns an input for each way in, with a different dummy in each field. testdata/credentials has the store
// that release 0.7.0 made of them, so they must not change.
func waysIn() []wayIn {
	const question = `[{"role":"user","parts":[{"type":"text","content":"KEPT"}]}]`
	const answer = `[{"role":"assistant","parts":[{"type":"text","content":"KEPT"}]}]`
	const logged = `{"request":{` + plantedChat + `,"tools":` + plantedTools + `,` + plantedSettings + `},"response":` + plantedReply
	ways := []wayIn{
		{"body", "/v1/calls", `{"input":` + plantedRequest + `,"output":` + plantedReply + `}`},
		{"fields", "/v1/calls", `{"input":"KEPT","output":` + plantedReply + `,"tools":` + plantedTools +
			`,"parameters":{` + plantedSettings + `},"metadata":{"password":"KEPT"}}`},
		{"added", "/v1/calls", `{"input":` + plantedAdding + `,"output":` + plantedReply + `}`},
		{"found", "/v1/calls", `{"call_id":"found","input":"KEPT","output":{"output":[` + plantedFound + `]}}`},
		{"transport", viaTransport, plantedRequest},
		{"span", "/v1/traces", plantedCallSpan(1, "input.value", plantedRequest, "llm.invocation_parameters", "{"+plantedSettings+"}")},
		{"span-added", "/v1/traces", plantedCallSpan(2, "input.value", plantedAdding)},
		{"span-flat", "/v1/traces", plantedCallSpan(3, "llm.input_messages.0.message.role", "user",
			"llm.input_messages.0.message.content", "KEPT", "llm.tools.0.tool.json_schema", strings.Trim(plantedMCP, "[]"),
			"input.value", `{"tools":`+plantedTools+`}`, "llm.anthropic.mcp_servers", `[{'name': 'KEPT', 'authorization_token': 'SECRET'}]`)},
		{"span-cut", "/v1/traces", plantedCallSpan(4, "gen_ai.input.messages", question,
			"input.value", `{"model":"m","tools":[{"server_label":"KEPT","headers":{"X":"SECRET`)},
		{"span-chain", "/v1/traces", plantedSpans(5, "openinference.span.kind", "CHAIN",
			"input.value", `{"secret":"KEPT","tools":`+plantedTools+`}`, "output.value", "KEPT")},
		{"span-tool", "/v1/traces", plantedSpans(6, "openinference.span.kind", "TOOL", "input.value", `{"tools":[{"password":"KEPT"}]}`)},
		{"log", "/v1/logs", plantedLog(7, "gen_ai.client.inference.operation.details", "gen_ai.request.model", "m",
			"gen_ai.input.messages", question, "gen_ai.output.messages", answer, "gen_ai.tool.definitions", plantedTools,
			"gen_ai.request.api_key", "SECRET", "gen_ai.response.id", "KEPT")},
		{"langfuse", "/api/public/ingestion",
			`{"batch":[{"id":"e","type":"generation-create","timestamp":"2026-03-01T09:00:01Z","body":{` + plantedGeneration + `}}]}`},
		{"file-log", viaImport, logged + `,"litellm_params":{"api_key":"SECRET","user_api_key":"KEPT"},"metadata":{"password":"KEPT"}}`},
		{"file-log-calls", viaImportAsCalls, logged + `}`},
		{"file-items", viaImport, `{"request":` + plantedRequest + `,"response":` + plantedReply + `}`},
		{"file-added", viaImport, `{"request":` + plantedAdding + `,"response":` + plantedReply + `}`},
		{"file-chat", viaImport, `{"messages":[` + plantedQuestion + `,` + plantedAnswer + `],` + plantedSettings + `}`},
		{"file-chat-calls", viaImportAsCalls, `{"messages":[` + plantedQuestion + `,` + plantedAnswer + `],"tools":` + plantedTools + `}`},
		{"file-otlp", viaImport, plantedCallSpan(8, "input.value", plantedRequest)},
		{"file-langfuse", viaImport, `{` + plantedGeneration + `,"metadata":{"attributes":{"ai.prompt.tools":` + plantedMCP + `}}}`},
		{"file-langsmith", viaImport, `{"id":"KEPT","run_type":"llm","start_time":"2026-03-01T09:00:00Z","end_time":"2026-03-01T09:00:01Z",` +
			`"inputs":{` + plantedChat + `},"outputs":` + plantedReply +
			`,"extra":{"invocation_params":{"tools":` + plantedTools + `,` + plantedSettings + `}}}`},
		{"file-inspect", viaImport, `{"version":2,"status":"success","eval":{"task":"KEPT","model":"m","model_args":{"api_key":"SECRET"},` +
			`"model_generate_config":{"extra_headers":{"X":"SECRET"}}},` +
			`"samples":[{"id":1,"epoch":1,"messages":[` + plantedQuestion + `,` + plantedAnswer + `]}]}`},
	}
	for i, way := range ways {
		count := 0
		ways[i].body = regexp.MustCompile("SECRET|KEPT").ReplaceAllStringFunc(way.body, func(kind string) string {
			count++
			return fmt.Sprintf("%s-%s-%02d", strings.ToLower(kind), way.name, count)
		})
	}
	return ways
}

var (
	plantedSecret = regexp.MustCompile(`secret-[a-z-]+-\d\d`)
	plantedValue  = regexp.MustCompile(`kept-[a-z-]+-\d\d`)
)
