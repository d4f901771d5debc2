package importer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// synopsis reads a text and returns its sessions, separated by "|", and its problems ("!") and notes ("~").
// A response is written as prompt>text, with its tokens if it has any.
func synopsis(t *testing.T, name, text string) (sessions, reports string) {
	t.Helper()
	var all []string
	report := func(mark string) func(string, string, ...any) {
		return func(_, format string, args ...any) { reports += mark + fmt.Sprintf(format, args...) + "\n" }
	}
	r := &reader{source: textSource(name, text), format: FormatAuto, problem: report("!"), note: report("~")}
	r.noteFile = func(_ Kind, reason string) { r.note("", "%s", reason) }
	err := r.eachStored(t, func(g Graph) error {
		var words []string
		prompts := map[string]string{}
		for _, n := range append(g.Shared, g.Nodes...) {
			switch d := n.NodeData.(type) {
			case nil:
				words = append(words, n.Recording.Text)
			case *pb.Node_Agent:
				words = append(words, "agent:"+d.Agent.Name)
			case *pb.Node_Template:
				words = append(words, d.Template.TemplateText)
			case *pb.Node_Prompt:
				prompts[n.Id] = d.Prompt.Content
				if words = append(words, d.Prompt.Content); d.Prompt.Timestamp == nil && g.Nodes[0].GetSession().CreatedAt != nil {
					words = append(words, "(undated)")
				}
			case *pb.Node_Response:
				word := prompts[d.Response.PromptId] + ">" + d.Response.Content + d.Response.Metadata.Custom["error"]
				if u := d.Response.TokenUsage; u.TotalTokens > 0 {
					word += fmt.Sprintf("[%d+%d]", u.PromptTokens, u.CompletionTokens)
				}
				words = append(words, word)
			case *pb.Node_ToolInvocation:
				v := d.ToolInvocation
				words = append(words, v.ToolName+":"+v.Status+"="+v.GetResult()+v.GetError())
			}
		}
		all = append(all, strings.Join(words, " "))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " | "), reports
}

// TestFilesThatAreEasyToMisread reads the files of testdata/misread, and variations that are given here as text.
func TestFilesThatAreEasyToMisread(t *testing.T) {
	const (
		twoTurns = "Q1 Q1>A1 Q2 Q2>A2"
		early    = ",2025-03-01T10:00:00Z\n"
		late     = ",2025-03-01T10:00:01Z\n"
	)
	call := func(id, previous, n string) string {
		return fmt.Sprintf(`{"request":{"input":"Q%s","previous_response_id":%q},"response":{"id":%q,"object":"response","output":[{"role":"assistant","content":"A%[1]s"}]}}`+"\n", n, previous, id)
	}
	span := func(id, input, output string) string {
		return fmt.Sprintf(`{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"5b5b5b5b5b5b5b5b5b5b5b5b5b5b5b5b","spanId":"111111111111111%s","startTimeUnixNano":"177235560%[1]s000000000",`+
			`"attributes":[{"key":"gen_ai.operation.name","value":{"stringValue":"chat"}},{"key":"gen_ai.input.messages","value":{"stringValue":%q}},`+
			`{"key":"gen_ai.output.messages","value":{"stringValue":%q}}]}]}]}]}`+"\n", id, `[{"role":"user","content":"Q1"}`+input+"]", "["+output+"]")
	}
	const transfer = `{"role":"assistant","parts":[{"type":"tool_call","id":"c","name":"transfer_to_billing"}]}`
	for _, c := range []struct{ name, text, want, report string }{
		{"rows-order-by-time-desc.csv", "", twoTurns, "~times without a zone"},
		{"ties-without-ids.csv", "role,content,time\nuser,Q2" + late + "assistant,A2" + late + "user,Q1" + early + "assistant,A1" + early, twoTurns, "~has rows with equal times"},
		{"ties-in-any-order.csv", "role,content,time\nuser,Q1" + early + "assistant,A1" + early + "assistant,A2" + late + "user,Q2" + late, twoTurns, "~has rows with equal times"},
		{"no-order.csv", "role,content\nassistant,A1\nuser,Q1\n", ">A1 Q1", "~begins with an answer"},
		{"random-ids.csv", "id,role,content\n9,user,Q1\n2,assistant,A1\n", "Q1 Q1>A1", "~has rows whose ids are not in order"},
		{"n8n.json", "", twoTurns, "~has rows whose times give no order"},
		{"wrapped.json", `{"data":[{"id":2,"role":"assistant","content":"A1"},{"id":1,"role":"user","content":"Q1"}]}`, "Q1 Q1>A1", "~has rows whose times give no order"},
		{"conv-nested.jsonl", "", "Q1m Q1m>A1m | Q1n Q1n>A1n", ""},
		{"dotted.csv", "gen_ai.conversation.id,role,content\na,user,Q1\nb,user,Q2\na,assistant,A1\n", "Q1 Q1>A1 | Q2", ""},
		{"chunks-interleaved.jsonl", "", "Qx Qx>A x | Qy Qy>A y", ""},
		{"chunks-sequential.jsonl", "", "Qz Qz>A z", ""},
		{"halves-in-a-session.jsonl", `{"session_id":"s","request_id":1,"model":"m","prompt":"Q1"}` + "\n" + `{"session_id":"s","request_id":2,"model":"m","prompt":"Q2"}
{"request_id":2,"delta":"A"}` + "\n" + `{"request_id":1,"delta":"A1"}` + "\n" + `{"request_id":2,"delta":"2"}`, twoTurns, ""},
		{"langgraph-history.json", "", "Q1 Q1> wx:failed=R1 Q1>A1[100+20]", ""},
		{"langgraph-updates.jsonl", "", "> wx:failed=R1 >A1[100+20]", ""},
		{"responses-chain-text.jsonl", "", "Q1 Q1>A1[100+20] Q2 Q2>A2[100+20]", ""},
		{"responses-chain.jsonl", "", "SYS Q1 Q1>[100+20] wx:success=R1 Q1>A1[100+20]", ""},
		{"chains-newest-first.jsonl", call("b", "a", "2") + call("c", "", "3") + call("a", "", "1"), twoTurns + " | Q3 Q3>A3", ""},
		{"chain-without-start.jsonl", call("b", "a", "2"), "Q2 Q2>A2", `~continues response "a"`},
		{"chain-in-a-cycle.jsonl", call("a", "a", "1"), "Q1 Q1>A1", `~continues response "a"`},
		{"responses-builtin.json", "", "Q1 Q1>A1[100+20] web_search:success= wx:success=R1", ""},
		{"rows-parts-string.jsonl", "", `Q1 Q1>A1 | [{"type": "text", "text": "Q2"}] [{"type": "text", "text": "Q2"}]>[{"type": "text", "text": "A2"}]`, "~content is a string"},
		{"inspect.json", "", "Q1 Q1> wx:success=R1 Q1>A1[100+20]", ""},
		{"librechat.json", "", "SYS Q1 Q1>A1[0+20] wx:success=R1", ""},
		{"calls-newest-first.json", "", "Q1 Q1>A1[100+20] Q2 Q2>A2[100+20] Q3 Q3>A3[100+20]", ""},
		{"rows-tools.csv", "", "Q1 Q1>[100+20] wx:success=R1 Q1>A1[200+30]", ""},
		{"null-as-text.csv", "prompt,response\nQ1,NULL\nQ2,\n", "Q1 Q1>NULL | Q2", "~a cell of text"},
		{"null-as-none.csv", "prompt,response,model\nQ1,NULL,NULL\n", "Q1", "~a cell of text"},
		{"nan.jsonl", "", "Q1 NaN Q1 NaN>A1 | Q2", "~NaN is read"},
		{"named.json", "", twoTurns, "~speakers with a name"},
		{"named.csv", "speaker,text\nAlice,Q1\nAssistant,A1\n", "Q1 Q1>A1", "~speakers with a name"},
		{"named-only.csv", "speaker,text\nAlice,Q1\nBob,A1\n", "", "!has only speakers with names"},
		{"named-beside-user.csv", "speaker,text\nuser,Q1\nbot,A1\nBob,Q2\nbot,A2\n", "Q1 Q1>A1 (unreadable message) (unreadable message)>A2", `!role "Bob"`},
		{"batch-out.jsonl", "", ">A1[100+20] | >EXPIRED", "~is the result of a batch"},
		{"compact-time.csv", "role,content,timestamp\nuser,Q2,20250301100001\nuser,Q1,20250301100000\n", "Q1 Q2", "~times without a zone"},
		{"handoff.jsonl", span("1", "", transfer) + span("2", ","+transfer+`,{"role":"tool","tool_call_id":"c","content":"ok"}`, `{"role":"assistant","content":"A1"}`), "agent:billing ok Q1 Q1> Q1>A1", ""},
		{"pandas-repr.csv", "", "Q1 Q1>A1", ""},
		{"numpy.csv", "id,messages\n1,\"[{'role': 'user', 'content': 'Q1', 'x': nan}\n {'role': 'assistant', 'content': 'A1'}]\"\n", "Q1 Q1>A1", ""},
		{"sillytavern.jsonl", "", "agent:Sera Q1 Q1>A1", "!is of no known format"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.text == "" {
				raw, err := os.ReadFile(filepath.Join("testdata", "misread", c.name))
				if err != nil {
					t.Fatal(err)
				}
				c.text = string(raw)
			}
			got, reports := synopsis(t, c.name, c.text)
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if !strings.HasPrefix(reports, c.report) || c.report == "" && reports != "" || strings.Contains(reports, "\n!") {
				t.Errorf("reports:\n%swant one that begins with %q", reports, c.report)
			}
		})
	}
}
