//test:norace-file

package apitest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func TestALogWhoseLaterLinesRegroupItDoublesNothing(t *testing.T) {
	t.Parallel()
	rowsOf := func(column string) []string {
		return strings.Split(strings.ReplaceAll(`{"KEY":"ada","role":"system","content":"Be brief."}
{"KEY":"ada","role":"user","content":"Hi"}
{"KEY":"ada","role":"assistant","content":"Hello, Ada."}
{"KEY":"bob","role":"user","content":"Hi"}
{"KEY":"ada","role":"user","content":"Wann?"}
{"KEY":"bob","role":"assistant","content":"Hello, Bob."}
{"KEY":"ada","role":"assistant","content":"Mittags."}`, "KEY", column), "\n")
	}
	chunk := `{"request_id":"r1","chunk":{"id":"chatcmpl-1","object":"chat.completion.chunk","choices":[{"index":0,"delta":{"content":%q}}]}}`
	logs := map[string][]string{
		"users.jsonl": rowsOf("user_id"),
		"names.jsonl": rowsOf("end_user"),
		"greeted.jsonl": append(rowsOf("customer_id"),
			`{"customer_id":"cy","role":"assistant","content":"Welcome."}`,
			`{"customer_id":"cy","role":"user","content":"Where?"}`,
			`{"customer_id":"cy","role":"assistant","content":"Here."}`),
		"late-id.jsonl": {
			`{"role":"user","content":"When?"}`,
			`{"role":"assistant","content":"Noon.","conversation_id":"chat-9"}`,
			`{"role":"user","content":"Where?","conversation_id":"chat-9"}`,
		},
		"users.csv": {"user_id,role,content", "ada,user,When?", "ada,assistant,Noon.", "bob,user,Where?", "bob,assistant,Here."},
		"streamed-call.jsonl": {
			`{"request_id":"r1","body":{"model":"m","messages":[{"role":"user","content":"When?"}]}}`,
			fmt.Sprintf(chunk, "At "),
			fmt.Sprintf(chunk, "noon."),
		},
		"stream.jsonl": {fmt.Sprintf(chunk, "At "), fmt.Sprintf(chunk, "noon.")},
	}
	for name, lines := range logs {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), name)
			must[int](t)(0, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
			wantGrownLikeWhole(t, path, 1, false)
		})
	}
}

// Two questions in a row are one conversation, until the answers show that run_id separates them.
func TestRunsThatWereImportedBeforeTheyInterleavedStayInOneSession(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	log := string(must[[]byte](t)(os.ReadFile(filepath.Join(importSamples, "shapes", "rows.jsonl"))))
	log += `{"role":"user","content":"Third?","run_id":3}` + "\n"
	var state string
	for line := range strings.Lines(log) {
		state += line
		r.importChats(state, importer.Options{})
	}
	r.wantChatCounts(chatCounts{sessions: 2, prompts: 3, answers: 2})
	questions, answers := map[string]string{}, map[string]string{}
	export, _ := r.exportAs(&pb.ExportRequest{})
	for _, part := range export {
		for _, n := range part.Nodes {
			questions[n.Id] = n.GetPrompt().GetContent()
			answers[n.GetResponse().GetContent()] = n.GetResponse().GetPromptId()
		}
	}
	if first, second := questions[answers["First."]], questions[answers["Second."]]; first != "First?" || second != "Second?" {
		t.Errorf("the answers belong to %q and %q", first, second)
	}
}

func TestAnUndatedChatWithDurationsKeepsItsOrder(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	const chat = `{"conversation_id":"chat-1","messages":[{"role":"user","content":"1","when":"2026-03-01T09:00:00Z"},
		{"role":"assistant","content":"2","tool_calls":[{"id":"c","function":{"name":"3","arguments":"{}"}}],"when":"2026-03-01T09:00:01Z"},
		{"role":"tool","tool_call_id":"c","content":"found","duration_ms":3000},
		{"role":"assistant","content":"4","when":"2026-03-01T09:00:05Z"},
		{"role":"user","content":"5","when":"2026-03-01T09:01:00Z"},
		{"role":"assistant","content":"6","latency_ms":9000,"when":"2026-03-01T09:01:09Z"},
		{"role":"user","content":"7","when":"2026-03-01T09:02:00Z"}]}`
	r.importChats(chat, importer.Options{})
	times := map[string]time.Time{}
	export, _ := r.exportAs(&pb.ExportRequest{})
	for _, part := range export {
		for _, n := range part.Nodes {
			times[n.GetPrompt().GetContent()] = n.GetPrompt().GetTimestamp().AsTime()
			times[n.GetResponse().GetContent()] = n.GetResponse().GetTimestamp().AsTime()
			times[n.GetToolInvocation().GetToolName()] = n.GetToolInvocation().GetTimestamp().AsTime()
		}
	}
	inOrder := []time.Time{times["1"], times["2"], times["3"], times["4"], times["5"], times["6"], times["7"]}
	if !slices.IsSortedFunc(inOrder, time.Time.Compare) || times["6"].Sub(times["5"]) != 9*time.Second {
		t.Errorf("the times of the messages: %v", inOrder)
	}
	before := r.storedMessages()
	r.importChats(chat, importer.Options{Meanings: []string{"when=time"}})
	if diff := cmp.Diff(before, r.storedMessages()); diff != "" {
		t.Errorf("naming the column of times changed the messages (-before +after):\n%s", diff)
	}
}

func TestAnAnswerIDThatTwoChatsHaveIsRefused(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	const chat = `{"conversation_id":%q,"messages":[{"role":"user","content":"When?"},{"role":"assistant","id":"m2","content":%q}]}`
	ask := func() []error {
		_, context := r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: "m2"})
		_, why := graphgrpc.NewProvenanceServiceClient(r.conn).Provenance(r.ctx(), &pb.ProvenanceRequest{NodeId: "m2"})
		_, score := graphgrpc.NewScoreServiceClient(r.conn).Put(r.ctx(), &pb.Score{Name: "n", Value: structpb.NewNumberValue(1), CallId: "m2"})
		return []error{context, why, score}
	}
	r.importChats(fmt.Sprintf(chat, "chat-a", "Noon."), importer.Options{})
	for _, err := range ask() {
		if err != nil {
			t.Errorf("with one chat: %v", err)
		}
	}
	r.importChats(fmt.Sprintf(chat, "chat-b", "Midnight."), importer.Options{})
	for _, err := range ask() {
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "several imported chats") {
			t.Errorf("with two chats: %v", err)
		}
	}
}

func TestWhatAnImportedAnswerSawIsInferred(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	r.importChats(`[{"role":"user","content":"When?"},{"role":"assistant","id":"first","content":"Noon."},
		{"role":"user","content":"Where?"},{"role":"assistant","id":"second","content":"Here."}]`, importer.Options{})
	why := graphgrpc.NewProvenanceServiceClient(r.conn)
	for id, direction := range map[string]string{"second": "upstream", "first": "downstream"} {
		reply := must[*pb.ProvenanceResponse](t)(why.Provenance(r.ctx(), &pb.ProvenanceRequest{NodeId: id, Direction: direction}))
		saw := slices.DeleteFunc(reply.Edges, func(e *pb.ProvenanceEdge) bool { return e.Relation != "saw" })
		if len(saw) == 0 || slices.ContainsFunc(saw, func(e *pb.ProvenanceEdge) bool { return !e.Inferred }) {
			t.Errorf("%s of %s: %v", direction, id, saw)
		}
	}
	request := &pb.CreateQuarantineRequest{NodeId: "first", Reason: "wrong"}
	q := must[*pb.Quarantine](t)(graphgrpc.NewQuarantineServiceClient(r.conn).Create(r.ctx(), request))
	if q.Affected.GetResponses() != 1 || q.Inferred.GetResponses() != 1 {
		t.Errorf("affected: %v; inferred: %v", q.Affected, q.Inferred)
	}
}
