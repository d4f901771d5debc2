package importer

import (
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

func TestTraceExportsAreReadInAnySpelling(t *testing.T) {
	const observation = `{"id":"o","traceId":"t","type":"GENERATION","startTime":"2025-03-01T10:00:00Z","userId":"ada","providedModelName":"m",` +
		`"input":[{"role":"user","content":"When?"}],"output":"Noon.","usageDetails":{"input":9,"output":2}}`
	const trace = `{"id":"t","timestamp":"2025-03-01T10:00:00Z","userId":"ada","sessionId":"s",`
	const table = "id,traceId,type,startTime,userId,model,input,output\no,t,GENERATION,2025-03-01 10:00:00,ada,m,When?,Noon.\n"
	const span = `{"context":{"trace_id":"a1","span_id":"b1"},"span_kind":"LLM","start_time":"2025-03-01T10:00:00Z","attributes":{"llm":{` +
		`"input_messages":[{"message":{"role":"user","content":"When?"}}],"output_messages":[{"message":{"role":"assistant","content":"Noon."}}]}}}`
	spellings := map[string][]string{span: {
		strings.NewReplacer("_id", "Id", "_kind", "Kind", "_time", "Time").Replace(span),
		strings.NewReplacer(`"context":{`, "", `"b1"}`, `"b1"`).Replace(span),
		"context.trace_id,context.span_id,span_kind,start_time,attributes.llm.input_messages,attributes.llm.output_messages\n" +
			`a1,b1,LLM,2025-03-01 10:00:00+00:00,"[{'message.role': 'user', 'message.content': 'When?'}]",` +
			`"[{'message.role': 'assistant', 'message.content': 'Noon.'}]"` + "\n",
	}}
	camelCase := regexp.MustCompile(`[a-z]+[A-Z]\w+`)
	spaced := func(key string) string {
		return strings.ToUpper(strings.ReplaceAll(jsonvalue.SnakeCase(key), "_", " "))
	}
	for _, text := range []string{
		observation, table, trace + `"observations":[` + observation + `]}`, trace + `"htmlPath":"/t","input":"When?","output":"Noon."}`,
	} {
		spellings[text] = []string{camelCase.ReplaceAllStringFunc(text, jsonvalue.SnakeCase), camelCase.ReplaceAllStringFunc(text, spaced)}
	}
	for usual, others := range spellings {
		want := story(t, textSource("export", usual), FormatAuto)
		if !strings.Contains(want, "Noon.") {
			t.Errorf("%s has no answer:\n%s", usual, want)
		}
		for _, other := range others {
			if diff := cmp.Diff(want, story(t, textSource("export", other), FormatAuto)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", other, diff)
			}
		}
	}
}

func TestTraceIDsAloneDoNotMakeAChatATrace(t *testing.T) {
	const ids = `{"id":"c","session_id":"s","project_id":"p","trace_id":"a1","span_id":"b1","timestamp":1740823200,"start_time":1740823200,`
	for _, rest := range []string{
		`"input":"When?","output":"Noon."}`,
		`"type":"chat","input":"When?","output":"Noon."}`,
		`"type":"agent","messages":[{"role":"user","content":"When?"},{"role":"assistant","content":"Noon."}]}`,
	} {
		nodes := nodesIn(t, textSource("chat", ids+rest))
		format := Format(nodes[0].GetSession().Metadata["import_format"])
		if format != FormatPrompts && format != FormatOpenAI {
			t.Errorf("%s is read as %q", rest, format)
		}
	}
}

func TestUnreadableTraceExportsAreRefused(t *testing.T) {
	const span = `{"trace_id":"a1","span_id":"b1","start_time":1740823200,"span_kind":"LLM",`
	for _, c := range []struct{ text, reason string }{
		{span + `"input":"When?","output":"Noon."}`, "is a span without"},
		{span + `"attributes.llm.output_messages":"[{'a': array(['Noon.'])}]"}`, "printed Python objects"},
		{`{"trace_id":{"0":"t"},"start_time":{"0":1},"input":{"0":[{"role":"user","content":"Noon."}]}}`, "column by column"},
		{`{"id":"t","timestamp":1740823200,"output":"Noon.","observations":"[{'start_time': datetime(2025)}]"}`, "are not JSON"},
	} {
		got := story(t, textSource("export", c.text), FormatAuto)
		if !strings.Contains(got, c.reason) || strings.Contains(got, "Noon.") {
			t.Errorf("%s: got %s, want only a report with %q", c.text, got, c.reason)
		}
	}
}
