package message

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAnInteractionIsReadAlikeWholeStreamedAndResent(t *testing.T) {
	data, err := os.ReadFile("../../../client/testdata/interaction.json")
	if err != nil {
		t.Fatal(err)
	}
	script, _ := asObject(decode(t, string(data)))
	whole, err := ParseResponse(script["whole"])
	if err != nil || len(whole.Messages) != 1 || whole.UsageProblem != "" {
		t.Fatalf("got %+v, %v", whole, err)
	}
	m := whole.Messages[0]
	search := HostedRun{ToolCall: ToolCall{ID: "s1", Name: "google_search", Arguments: `{"queries":["rain"]}`}, Result: new(`[{"search_suggestions":"dry"}]`)}
	want := []any{"No rain.\nLooking.", "Check it.", "tool_calls", []HostedRun{search}, &Usage{Prompt: 100, Cached: 40, Completion: 10, Reasoning: 4}}
	if diff := cmp.Diff(want, []any{m.Text(), m.join(Reasoning), m.FinishReason, m.HostedRuns(), whole.Usage}); diff != "" {
		t.Error(diff)
	}
	events, _ := asList(script["events"])
	streamed, _ := Assemble(events)
	if diff := cmp.Diff(whole, streamed); diff != "" {
		t.Error(diff)
	}
	failed, _ := Assemble(append(events[:3:3], decode(t, `{"event_type":"error","error":{"message":"overloaded"}}`)))
	if failed.Error != "overloaded" || failed.Messages[0].Text() != "No " {
		t.Errorf("a failed stream is %+v", failed)
	}
	resent, err := ParseRequest(map[string]any{"input": script.object("whole")["steps"]})
	if diff := cmp.Diff(chat(whole.Messages), chat(resent.Messages)); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestTheInputsOfAnInteraction(t *testing.T) {
	const parts = `[{"type":"text","text":"A"},{"type":"text","text":"B"}]`
	for input, want := range map[string]Role{
		parts: User,
		`[{"type":"user_input","content":` + parts + `}]`:                   User,
		`[{"type":"system_input","content":` + parts + `}]`:                 System,
		`[{"type":"function_result","call_id":"c","result":` + parts + `}]`: Tool,
	} {
		r, err := ParseRequest(decode(t, `{"previous_interaction_id":"p","input":`+input+`}`))
		if err != nil || len(r.Messages) != 1 {
			t.Fatalf("%s: got %+v, %v", input, r, err)
		}
		if diff := cmp.Diff([]any{want, "A\nB", "p", 0}, []any{r.Messages[0].Role, r.Messages[0].Text(), r.PreviousID, len(r.Omitted)}); diff != "" {
			t.Error(input, diff)
		}
	}
}

func TestTheOutcomesOfAnInteraction(t *testing.T) {
	const parts = `[{"type":"text","text":"A"}]`
	const answer = `{"type":"model_output","content":` + parts + `}`
	for members, want := range map[string][]string{
		`"status":"incomplete","steps":[{"type":"user_input","content":"Q"},` + answer + `]`: {"A", "length", ""},
		`"status":"completed","errors":[{"message":"retried"}],"steps":[` + answer + `]`:     {"A", "stop", ""},
		`"status":"completed","object":"interaction","outputs":` + parts:                     {"A", "stop", ""},
		`"status":"in_progress","id":"i"`:                                                    {"", "", ""},
		`"status":"failed","errors":[{"message":"quota"}]`:                                   {"", "error", "quota"},
	} {
		r, err := ParseResponse(decode(t, "{"+members+"}"))
		if err != nil || len(r.Messages) != 1 {
			t.Fatalf("%s: got %+v, %v", members, r, err)
		}
		if diff := cmp.Diff(want, []string{r.Messages[0].Text(), r.Messages[0].FinishReason, r.Error}); diff != "" {
			t.Error(members, diff)
		}
	}
}

func TestTheInteractionOfAnAgentIsOneReply(t *testing.T) {
	r, err := ParseResponse(decode(t, `{"agent":"research","status":"completed","steps":[{"type":"function_call","id":"c","name":"f"},
		{"type":"function_result","call_id":"c","result":"R"},{"type":"model_output","content":[{"type":"text","text":"A"}]}]}`))
	if err != nil || len(r.Messages) != 2 {
		t.Fatalf("got %+v, %v", r, err)
	}
	if diff := cmp.Diff([]string{"research", "A", "R"}, []string{r.Model, r.Messages[0].Text(), r.Messages[1].Text()}); diff != "" {
		t.Error(diff)
	}
}

func TestAnApplicationsObjectWithAStatusIsNoInteraction(t *testing.T) {
	for _, text := range []string{
		`{"id":"A1","status":"shipped"}`,
		`{"id":"A1","status":"completed"}`,
		`{"status":"ok","errors":[],"total":3}`,
		`{"status":"draft","steps":["mix","bake"]}`,
	} {
		if r, err := ParseResponse(decode(t, text)); err == nil {
			t.Errorf("%s is read as %+v, want a refusal", text, r)
		}
	}
}
