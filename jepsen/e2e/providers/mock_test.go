package providers

import (
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"
)

// A format is an API's answer, with a text and a tool call. The mock fills in $ID, $IN and $OUT.
type format struct {
	whole  string
	events []string
}

const (
	chatUsage = `"usage":{"prompt_tokens":$IN,"completion_tokens":$OUT}`
	chatTool  = `"tool_calls":[{"index":0,"id":"t$ID","type":"function","function":{"name":"weather","arguments":"{\"city\":\"Paris\"}"}}]`
	chatChunk = `{"id":"$ID","object":"chat.completion.chunk","model":"m","choices":`
	response  = `{"id":"$ID","object":"response","model":"m","status":"completed","usage":{"input_tokens":$IN,"output_tokens":$OUT},"output":[` +
		`{"type":"message","role":"assistant","content":[{"type":"output_text","text":"One moment."}]},` +
		`{"type":"function_call","call_id":"t$ID","name":"weather","arguments":"{\"city\":\"Paris\"}"}]}`
	geminiStart = `{"responseId":"$ID","modelVersion":"m","candidates":[{"content":{"role":"model","parts":[`
	geminiEnd   = `,{"functionCall":{"name":"weather","args":{"city":"Paris"}}}]},"finishReason":"STOP"}],` +
		`"usageMetadata":{"promptTokenCount":$IN,"candidatesTokenCount":$OUT}}`
	interaction = `"id":"$ID","model":"m","status":"requires_action","usage":{"total_input_tokens":$IN,"total_output_tokens":$OUT}`
)

// formats is keyed by the last name in the path.
var formats = map[string]format{
	"completions": {
		`{"id":"$ID","model":"m","choices":[{"finish_reason":"tool_calls","message":{"role":"assistant","content":"One moment.",` + chatTool + `}}],` + chatUsage + `}`,
		[]string{
			chatChunk + `[{"index":0,"delta":{"role":"assistant","content":"One "}}]}`,
			chatChunk + `[{"index":0,"delta":{"content":"moment."}}]}`,
			chatChunk + `[{"index":0,"delta":{` + chatTool + `},"finish_reason":"tool_calls"}]}`,
			chatChunk + `[],` + chatUsage + `}`,
			`[DONE]`,
		},
	},
	"responses": {response, []string{
		`{"type":"response.created","response":{"id":"$ID","model":"m","status":"in_progress","output":[],"error":null}}`,
		`{"type":"response.output_text.delta","output_index":0,"delta":"One moment."}`,
		`{"type":"response.completed","response":` + response + `}`,
	}},
	"messages": {
		`{"id":"$ID","type":"message","role":"assistant","model":"m","stop_reason":"tool_use","usage":{"input_tokens":$IN,"output_tokens":$OUT},` +
			`"content":[{"type":"text","text":"One moment."},{"type":"tool_use","id":"t$ID","name":"weather","input":{"city":"Paris"}}]}`,
		[]string{
			`{"type":"message_start","message":{"id":"$ID","type":"message","role":"assistant","model":"m","content":[],"usage":{"input_tokens":$IN,"output_tokens":0}}}`,
			`{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}`,
			`{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"One moment."}}`,
			`{"type":"content_block_stop","index":0}`,
			`{"type":"content_block_start","index":1,"content_block":{"type":"tool_use","id":"t$ID","name":"weather","input":{}}}`,
			`{"type":"content_block_delta","index":1,"delta":{"type":"input_json_delta","partial_json":"{\"city\":"}}`,
			`{"type":"content_block_delta","index":1,"delta":{"type":"input_json_delta","partial_json":"\"Paris\"}"}}`,
			`{"type":"content_block_stop","index":1}`,
			`{"type":"message_delta","delta":{"stop_reason":"tool_use"},"usage":{"output_tokens":$OUT}}`,
			`{"type":"message_stop"}`,
		},
	},
	"m:generateContent":       {whole: geminiStart + `{"text":"One moment."}` + geminiEnd},
	"m:streamGenerateContent": {events: []string{geminiStart + `{"text":"One "}]}}]}`, geminiStart + `{"text":"moment."}` + geminiEnd}},
	"interactions": {
		`{` + interaction + `,"steps":[{"type":"model_output","content":[{"type":"text","text":"One moment."}]},` +
			`{"type":"function_call","id":"t$ID","name":"weather","arguments":{"city":"Paris"}}]}`,
		[]string{
			`{"event_type":"interaction.created","interaction":{"id":"$ID","model":"m","status":"in_progress"}}`,
			`{"event_type":"step.start","index":0,"step":{"type":"model_output"}}`,
			`{"event_type":"step.delta","index":0,"delta":{"type":"text","text":"One moment."}}`,
			`{"event_type":"step.start","index":1,"step":{"type":"function_call","id":"t$ID","name":"weather","arguments":{}}}`,
			`{"event_type":"step.delta","index":1,"delta":{"type":"arguments_delta","arguments":"{\"city\":\"Paris\"}"}}`,
			`{"event_type":"interaction.completed","interaction":{` + interaction + `}}`,
			`[DONE]`,
		},
	},
	"embeddings": {whole: `{"model":"m","data":[{"embedding":[0.5]}],"usage":{"prompt_tokens":$IN,"total_tokens":$IN}}`},
}

// totals is what one user's calls of one API add up to.
type totals struct{ calls, failed, abandoned, input, output, tools, embedded int64 }

// A mock serves every API, and keeps its own record. A question has the form "ask USER API SCENARIO".
type mock struct {
	// interrupts has, for each question, the function that ends its context.
	interrupts sync.Map

	mu sync.Mutex
	// record is keyed by "USER API".
	record   map[string]totals
	attempts map[string]int
	// answered has the ids of the complete answers.
	answered []string
	requests int64
}

var (
	questionPattern = regexp.MustCompile(`ask (\w+ \w+) (\w+)`)
	eventType       = regexp.MustCompile(`^{"(?:event_)?type":"([^"]+)"`)
)

// count adds a request to the record, and returns how to answer it.
func (m *mock) count(question, key, scenario string, f format) (action string, fill *strings.Replacer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests++
	m.attempts[question]++
	if scenario == "retry" && m.attempts[question] > 1 {
		scenario = "whole"
	}
	id := fmt.Sprint("call-", m.requests)
	input := 100 + m.requests
	output := 1 + m.requests%37
	sum := m.record[key]
	if scenario != "embed" {
		sum.calls++
	}
	switch scenario {
	case "embed":
		sum.embedded += input
	case "whole", "stream":
		sum.input += input
		sum.output += output
		sum.tools++
		m.answered = append(m.answered, id)
	case "cancel", "leave":
		sum.abandoned++
	default:
		sum.failed++
	}
	if (scenario == "leave" || scenario == "cut") && strings.Contains(f.events[0], "$IN") {
		sum.input += input
	}
	m.record[key] = sum
	return scenario, strings.NewReplacer("$ID", id, "$IN", fmt.Sprint(input), "$OUT", fmt.Sprint(output))
}

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	question := questionPattern.FindStringSubmatch(string(body))
	f := formats[path.Base(r.URL.Path)]
	action, fill := m.count(question[0], question[1], question[2], f)
	w.Header().Set("Content-Type", "application/json")
	switch action {
	case "whole", "embed":
		_, _ = fill.WriteString(w, f.whole)
	case "retry":
		w.Header().Set("Retry-After-Ms", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		_, _ = io.WriteString(w, `{"error":{"message":"rate limit"}}`)
	case "refuse":
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, `{"error":{"message":"wrong key `+apiKey+`"}}`)
	case "timeout", "cancel":
		interrupt, _ := m.interrupts.Load(question[0])
		interrupt.(func())()
		<-r.Context().Done()
	case "stream":
		writeEvents(w, fill, f.events)
	case "leave":
		writeEvents(w, fill, f.events[:1])
		<-r.Context().Done()
	case "cut":
		writeEvents(w, fill, f.events[:1])
		panic(http.ErrAbortHandler)
	}
}

func writeEvents(w http.ResponseWriter, fill *strings.Replacer, events []string) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, event := range events {
		if name := eventType.FindStringSubmatch(event); name != nil {
			_, _ = io.WriteString(w, "event: "+name[1]+"\n")
		}
		_, _ = fill.WriteString(w, "data: "+event+"\n\n")
		w.(http.Flusher).Flush()
	}
}
