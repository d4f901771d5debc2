//test:norace-file

package apitest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// chatRig imports chats into one node.
type chatRig struct{ *rig }

// importChats returns the summary of an import, and its problems and notes, except that the file has no times.
func (r chatRig) importChats(text string, o importer.Options) (summary importer.Summary, reports string) {
	r.t.Helper()
	o.Graph = graphgrpc.NewMemoryGraphServiceClient(r.conn)
	o.Problem = func(p importer.Problem) { reports += "skipped: " + p.Reason + "\n" }
	o.Note = func(n importer.Note) {
		if !strings.HasPrefix(n.Reason, "no time was read") {
			reports += "note: " + n.Reason + "\n"
		}
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	sources := []importer.Source{{Name: "chats", Open: open}}
	summary = must[importer.Summary](r.t)(importer.Import(r.ctx(), graphgrpc.NewGraphTransferServiceClient(r.conn), sources, o))
	return summary, reports
}

func (r chatRig) recordJSON(text string) {
	r.t.Helper()
	call := &pb.RecordCallRequest{}
	if err := protojson.Unmarshal([]byte(text), call); err != nil {
		r.t.Fatal(err)
	}
	must[*pb.RecordCallResponse](r.t)(graphgrpc.NewCallServiceClient(r.conn).RecordCall(r.ctx(), call))
}

type chatCounts struct{ sessions, prompts, answers, tools, failures, tokens int }

func (r chatRig) wantChatCounts(want chatCounts) {
	r.t.Helper()
	var got chatCounts
	stream, err := graphgrpc.NewGraphTransferServiceClient(r.conn).Export(r.ctx(), &pb.ExportRequest{})
	for err == nil {
		var part *pb.ExportResponse
		part, err = stream.Recv()
		for _, n := range part.GetNodes() {
			switch data := n.NodeData.(type) {
			case *pb.Node_Session:
				got.sessions++
			case *pb.Node_Prompt:
				got.prompts++
			case *pb.Node_Response:
				got.answers++
				got.tokens += int(data.Response.TokenUsage.GetTotalTokens())
			case *pb.Node_ToolInvocation:
				got.tools++
				if data.ToolInvocation.Status == "failed" {
					got.failures++
				}
			}
		}
	}
	if !errors.Is(err, io.EOF) || got != want {
		r.t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

type agentRun struct{ Traj []map[string]any }

// wantRunsContinued imports runs twice, each up to its last answer to the user, and then records one more turn of each.
func wantRunsContinued(t *testing.T, runs []agentRun, want chatCounts) {
	r := chatRig{startNodes(t, 1)[0]}
	var lines, calls []string
	for i, run := range runs {
		messages := run.Traj
		for messages[len(messages)-1]["role"] != "assistant" || messages[len(messages)-1]["tool_calls"] != nil {
			messages = messages[:len(messages)-1]
		}
		for _, m := range messages {
			switch m["role"] {
			case "user":
				want.prompts++
			case "assistant":
				want.answers++
			}
		}
		lines = append(lines, fmt.Sprintf(`{"conversation_id":"run-%d","messages":%s}`, i, must[[]byte](t)(json.Marshal(messages))))
		messages = append(messages, map[string]any{"role": "user", "content": "One more thing."})
		calls = append(calls, fmt.Sprintf(`{"session_key":"run-%d","input":%s,"output":"Yes?"}`, i, must[[]byte](t)(json.Marshal(messages))))
	}
	file := strings.Join(lines, "\n")
	dry, _ := r.importChats(file, importer.Options{AsCalls: true, DryRun: true})
	for _, created := range []int64{dry.Records(), 0} {
		if got, reports := r.importChats(file, importer.Options{AsCalls: true, Strict: true}); got.Created != created || reports != "" {
			t.Errorf("got %+v and %q, want %d new records", got, reports, created)
		}
		r.wantChatCounts(want)
	}
	for _, call := range calls {
		r.recordJSON(call)
	}
	want.prompts += len(runs)
	want.answers += len(runs)
	r.wantChatCounts(want)
}

func TestAsCallsContinuesTauBench(t *testing.T) {
	t.Parallel()
	path := filepath.Join(samples.Published(t, "tau-bench"), "historical_trajectories", "gpt-4o-airline.json")
	var runs []agentRun
	if err := json.Unmarshal(must[[]byte](t)(os.ReadFile(path)), &runs); err != nil {
		t.Fatal(err)
	}
	wantRunsContinued(t, runs[:40], chatCounts{sessions: 40, tools: 244, failures: 17})
}

func TestAsCallsContinuesAgentRuns(t *testing.T) {
	t.Parallel()
	const call = `{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"book","arguments":"{}"}}]}`
	var run agentRun
	err := json.Unmarshal([]byte(`[{"role":"system","content":"Help."},{"role":"assistant","content":"Hello!"},
		{"role":"user","content":[{"type":"text","text":"Book this."},{"type":"image_url","image_url":{"url":"https://a.example/i.png"}}]},
		`+call+`,{"role":"tool","tool_call_id":"c","content":"Error: busy"},`+call+`,{"role":"tool","tool_call_id":"c","content":"ok"},
		{"role":"assistant","content":"Booked."},{"role":"assistant","content":"Anything else?"}]`), &run.Traj)
	if err != nil {
		t.Fatal(err)
	}
	wantRunsContinued(t, []agentRun{run, run, run}, chatCounts{sessions: 3, tools: 6, failures: 3})
}

func TestAsCallsBesideStoredData(t *testing.T) {
	t.Parallel()
	const (
		exchange = `{"role":"user","content":"When?"},` +
			`{"role":"assistant","content":"Noon.","id":"a1","model":"m","usage":{"prompt_tokens":4,"completion_tokens":1}}`
		chat = `{"conversation_id":"c","user_id":"ada","messages":[` + exchange + `]}`
		more = `,{"role":"user","content":"Where?"},{"role":"assistant","content":"Here."}]`
		live = `live {"session_key":"c","call_id":"a1","model":"m-2026-01-01","system":"Be brief.","input":"When?","output":"Noon.",` +
			`"usage":{"prompt_tokens":4,"completion_tokens":1}}`
		header = "conversation_id,role,content,created_at\n"
	)
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(chat) }
	day := func(n int) string {
		return fmt.Sprintf("c,user,Ready?,2025-03-0%dT09:00:00Z\nc,assistant,No.,2025-03-0%[1]dT09:00:05Z\n", n)
	}
	const longID = "0f0c9b8a-0000-4000-8000-000000000001"
	bye := with("]", `,{"role":"user","content":"Bye"}]`)
	stranger := strings.NewReplacer("When", "Who", "Noon", "Me", "a1", "z9").Replace(live)
	ofAda := func(n int) string { return "plain user_id," + header + strings.ReplaceAll(day(n), "c,", "ada,c,") }
	one := chatCounts{sessions: 1, prompts: 1, answers: 1, tokens: 5}
	grown := chatCounts{sessions: 1, prompts: 2, answers: 2, tokens: 5}
	both := chatCounts{sessions: 1, prompts: 1, answers: 2, tokens: 10}
	apart := chatCounts{sessions: 2, prompts: 2, answers: 2, tokens: 10}
	tests := []struct {
		name   string
		steps  []string
		want   chatCounts
		report string // the only one of the last import
	}{
		{"grown", []string{chat, with("]", more)}, grown, ""},
		{"grown counter", []string{with(`"c"`, `"7"`), with(`"c"`, `"7"`, "]", more)}, grown, ""},
		{"equal counters", []string{with(`"c"`, `"7"`), with(`"c"`, `"7"`, "When", "Why")}, apart, ""},
		{"short id in two chats", []string{chat, with(`"c"`, `"d"`, `"m"`, `"n"`)}, apart, ""},
		{"overlapping tables", []string{header + day(1) + day(2), header + day(2) + day(3)}, chatCounts{sessions: 1, prompts: 3, answers: 3}, ""},
		{"live first", []string{live, with("]", more, ":4", ":90")}, grown, "note: stated tokens were not stored"},
		{"live with another id", []string{live, with("a1", "row-1", "]", more)}, grown, ""},
		{"live later", []string{chat, live}, one, ""},
		{"another user", []string{chat, with("ada", "bob", "]", more)}, one, "skipped: the id of the conversation belongs to another user"},
		{"another model", []string{chat, with(`"m"`, `"n"`)}, one, `skipped: answer "a1" is stored with another model`},
		{"another model without ids", []string{with(`"id":"a1",`, ""), with(`"id":"a1",`, "", `"m"`, `"n"`)}, both, ""},
		{"another text", []string{chat, with("Noon", "Later")}, both, "note: the call probably counts twice"},
		{"unanswered", []string{bye, bye}, chatCounts{sessions: 1, prompts: 2, answers: 1, tokens: 5}, ""},
		{"answered later", []string{with("]", `,{"role":"user","content":"Where?"}]`), with("]", more)}, grown, ""},
		{"without the flag first", []string{"plain " + chat, with("]", more)}, grown, ""},
		{"without the flag later", []string{chat, "plain " + with("]", more)}, grown, ""},
		{"plain, grown", []string{"plain " + chat, "plain " + with("]", more)}, grown, ""},
		{"plain, another user", []string{"plain " + chat, "plain " + with("ada", "bob"), "plain " + with("ada", "bob")}, apart, ""},
		{"plain, another model", []string{"plain " + chat, "plain " + with(`"m"`, `"n"`), "plain " + with(`"m"`, `"n"`)}, apart, ""},
		{"plain, one long id of two models", []string{"plain " + with("a1", longID), "plain " + with("a1", longID, `"m"`, `"n"`)}, apart, ""},
		{"plain, another text", []string{"plain " + chat, "plain " + with("Noon", "Later", "a1", "b1")}, apart, "note: chats stored beside"},
		{"plain, another question", []string{"plain " + chat, "plain " + with("When", "Wann", "Noon", "Mittags")}, apart, ""},
		{"plain, a live stranger", []string{stranger, "plain " + chat}, apart, ""},
		{"plain, live first", []string{live, "plain " + with("]", more)}, grown, ""},
		{"plain, overlapping tables", []string{"plain " + header + day(1) + day(2), "plain " + header + day(2) + day(3)}, chatCounts{sessions: 1, prompts: 3, answers: 3}, ""},
		{"plain, tables without a user", []string{"plain " + header + day(1), "plain " + header + day(5)}, chatCounts{sessions: 2, prompts: 2, answers: 2}, "note: chats stored beside"},
		{"plain, a user's tables", []string{ofAda(1), ofAda(5), ofAda(5)}, chatCounts{sessions: 1, prompts: 2, answers: 2}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := chatRig{startNodes(t, 1)[0]}
			var reports string
			for _, step := range tt.steps {
				if call, isLive := strings.CutPrefix(step, "live "); isLive {
					r.recordJSON(call)
					continue
				}
				file, isPlain := strings.CutPrefix(step, "plain ")
				_, reports = r.importChats(file, importer.Options{AsCalls: !isPlain})
			}
			r.wantChatCounts(tt.want)
			if !strings.Contains(reports, tt.report) || strings.Count(reports, "\n") != min(1, len(tt.report)) {
				t.Errorf("got the reports %q, want %q", reports, tt.report)
			}
		})
	}
}

func TestAsCallsKeepsBranchesAndSettings(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	r.importChats(`{"conversation_id":"c","metadata":{"environment":"prod"},"tags":["vip"],"system":"Help.","temperature":0.2,
		"tools":[{"type":"function","function":{"name":"clock"}}],"messages":[
		{"id":"q1","role":"user","content":"When?"},
		{"id":"a1","parent_id":"q1","role":"assistant","content":"Noon."},
		{"id":"a2","parent_id":"q1","role":"assistant","content":"Soon."},
		{"id":"s","parent_id":"a1","role":"system","content":"Hurry."},
		{"id":"q2","parent_id":"s","role":"user","content":"Where?"},
		{"id":"a3","parent_id":"q2","role":"assistant","content":"Here."}]}`, importer.Options{AsCalls: true, Strict: true})
	for id, want := range map[string][]string{"a2": {"Help.", "When?"}, "a3": {"Help.", "When?", "Noon.", "Hurry.", "Where?"}} {
		seen := must[*pb.GetContextResponse](t)(graphgrpc.NewCallServiceClient(r.conn).GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: id}))
		var texts []string
		for _, m := range seen.Messages {
			texts = append(texts, m.Fields["content"].GetStringValue())
		}
		if !slices.Equal(texts, want) || !seen.Inferred || seen.Complete {
			t.Errorf("%s: got %v, want the inferred context %q", id, seen, want)
		}
		if len(seen.Tools.GetValues()) != 1 || seen.Parameters.AsMap()["temperature"] != 0.2 {
			t.Errorf("%s: got the tools %v and the parameters %v", id, seen.Tools, seen.Parameters)
		}
	}
	labelled := &pb.UsageRequest{Environment: new("prod"), Tags: []string{"vip"}}
	if got := must[*pb.UsageResponse](t)(graphgrpc.NewUsageServiceClient(r.conn).Usage(r.ctx(), labelled)); got.Total.GetCalls() != 3 {
		t.Errorf("got %v with the labels, want 3 calls", got.Total)
	}
}
