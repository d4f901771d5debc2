//test:norace-file

package apitest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// said returns a message in JSON. date may be empty.
func said(role, text, date string) string {
	return fmt.Sprintf(`{"role":%q,"content":%q,"timestamp":%q}`, role, text, date)
}

func chatOf(id, user string, messages ...string) string {
	return fmt.Sprintf(`{"conversation_id":%q,"user_id":%q,"messages":[%s]}`+"\n", id, user, strings.Join(messages, ","))
}

// The export is what release 0.10.0 made of the file.
func TestTheChatsOfAnEarlierReleaseAreNotDoubled(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		return string(must[[]byte](t)(os.ReadFile("testdata/import/earlier-chats/" + name)))
	}
	file := read("chats.jsonl")
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(file) }
	later := `09:01:00Z"},` + said("assistant", "Here.", "2025-03-01T09:01:05Z")
	before := chatCounts{sessions: 4, prompts: 5, answers: 4}
	for name, tt := range map[string]struct {
		file, report string
		want         chatCounts
	}{
		"the same file":   {file, "", before},
		"a dated answer":  {with(`09:01:00Z"}`, later), "second session", chatCounts{sessions: 5, prompts: 6, answers: 5}},
		"undated answers": {with(`día."}`, `día."},`+said("assistant", "Aquí.", "")), "skipped: was imported by an earlier release", before},
		"another model":   {with("small", "large"), "", chatCounts{sessions: 5, prompts: 6, answers: 5}},
		"another user":    {with(`"ada"`, `"bob"`), "", chatCounts{sessions: 5, prompts: 7, answers: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			r := chatRig{startNodes(t, 1)[0]}
			r.importFile(read("export.jsonl"), false)
			_, reports := r.importChats(tt.file, importer.Options{})
			if !strings.Contains(reports, tt.report) || strings.Count(reports, "\n") != min(1, len(tt.report)) {
				t.Errorf("got the reports %q, want %q", reports, tt.report)
			}
			r.importChats(tt.file, importer.Options{})
			r.wantChatCounts(tt.want)
		})
	}
}

// 0.10.0 dropped the ids of such a history, so only its text finds its sessions.
func TestAHistoryByIDOfAnEarlierReleaseIsNotDoubled(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		return string(must[[]byte](t)(os.ReadFile("testdata/import/earlier-chats/" + name)))
	}
	r := chatRig{startNodes(t, 1)[0]}
	r.importFile(read("by-id-export.jsonl"), false)
	r.importChats(read("by-id.jsonl"), importer.Options{})
	r.wantChatCounts(chatCounts{sessions: 3, prompts: 3, answers: 3})
}

func TestAnUnansweredMessageIsNoCallAndKeepsItsTime(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	messages := []string{said("user", "Hallo?", "2025-03-01T09:00:00Z"), said("user", "Ist da jemand?", "2025-03-04T09:00:00Z")}
	for calls := range 2 {
		r.importChats(chatOf("c", "ada", messages...), importer.Options{Strict: true})
		r.wantChatCounts(chatCounts{sessions: 1, prompts: 2, answers: calls})
		usage := must[*pb.UsageResponse](t)(graphgrpc.NewUsageServiceClient(r.conn).Usage(r.ctx(), &pb.UsageRequest{}))
		if got := usage.Total.GetCalls(); got != int64(calls) {
			t.Errorf("got %d calls, want %d", got, calls)
		}
		messages = append(messages, said("assistant", "Ja.", "2025-03-05T09:00:00Z"))
	}
	for _, n := range r.nodesOf(stored.PromptType) {
		want := map[string]int{"Hallo?": 1, "Ist da jemand?": 4}[n.GetPrompt().Content]
		if got := n.GetPrompt().Timestamp.AsTime().Day(); got != want {
			t.Errorf("%q is of day %d, want %d", n.GetPrompt().Content, got, want)
		}
	}
}

func TestAChatOfSeveralUsersIsErasedWithAnyOfThem(t *testing.T) {
	t.Parallel()
	const file = "conversation_id,user_id,role,content\nroom,ada,user,walnut\nroom,bob,user,pear\nroom,,assistant,Both.\n"
	for _, user := range []string{"ada", "bob"} {
		f := startForgetful(t)
		if skipped := f.importText(file, importer.Options{}); skipped != 0 {
			t.Errorf("%d skipped", skipped)
		}
		f.wantStored("imported", "pear", true)
		f.eraseNow(&pb.EraseRequest{User: user})
		f.wantStored("erased with "+user, "pear", false)
		f.importText(strings.ReplaceAll(file, "room", "hall"), importer.Options{})
		f.wantStored("under another id, after the erasure of "+user, "pear", false)
	}
}

func TestAnErasedChatBlocksNoStrangerWithItsID(t *testing.T) {
	t.Parallel()
	for ada, bob := range map[string]string{"ada": "bob", "ada@example.com": "bob@example.com"} { // the addresses are masked
		f := startForgetful(t)
		f.usePlugins(maskingHost(t))
		ofAda := chatOf("chat-17", ada, said("user", "walnut", ""), said("assistant", "Yes.", ""))
		f.importText(ofAda, importer.Options{})
		f.eraseNow(&pb.EraseRequest{SessionId: f.nodesOf(stored.SessionType)[0].Id})
		f.importText(chatOf("chat-17", bob, said("user", "pear", ""), said("assistant", "No.", "")), importer.Options{})
		f.wantStored("of "+bob, "pear", true)
		for _, file := range []string{ofAda, strings.Replace(ofAda, `"`+ada+`"`, `""`, 1)} {
			f.importText(file, importer.Options{})
			f.wantStored("imported again for "+ada, "walnut", false)
		}
	}
}

func TestNoAnswerOfAnErasedSubjectIsImported(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_metadata": obj{"account": "acme"}, "input": "q", "output": "a"})
	f.eraseNow(&pb.EraseRequest{MetadataKey: "account", MetadataValue: "acme"})
	chat := chatOf("c", "", said("user", "Q", ""), said("assistant", "A", ""), said("user", "walnut", ""), said("assistant", "B", ""))
	for _, account := range []string{"acme", "other"} {
		f.importText(strings.Replace(chat, "{", `{"account":"`+account+`",`, 1), importer.Options{})
		f.wantStored(account, "walnut", account == "other")
	}
}

func TestALaterAnswerDoesNotBringAnErasedQuestionBack(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	asked := []string{said("system", "quince", ""), said("user", "walnut", "2020-03-01T09:00:00Z")}
	f.importText(chatOf("c", "ada", asked...), importer.Options{})
	f.eraseNow(&pb.EraseRequest{User: "ada"})
	f.passDays(2)
	now := f.log.Now().Format(time.RFC3339)
	f.importText(chatOf("c", "ada", append(asked, said("user", "pear", now), said("assistant", "Yes.", now))...), importer.Options{})
	for text, want := range map[string]bool{"quince": false, "walnut": false, "pear": true} {
		f.wantStored("after the erasure", text, want)
	}
}

func TestAChatPastItsRetentionIsSkipped(t *testing.T) {
	t.Parallel()
	recent := time.Now().Add(-time.Hour).Format(time.RFC3339)
	old := []string{said("user", "walnut", "2020-03-01T09:00:00Z"), said("assistant", "Yes.", "2020-03-01T09:00:05Z")}
	continued := chatOf("c", "ada", append(old, said("user", "pear", recent), said("assistant", "No.", recent))...)
	for name, tt := range map[string]struct {
		policy  *pb.RetentionPolicy
		file    string
		skipped int64
	}{
		"ended":            {&pb.RetentionPolicy{AutoDelete: true}, chatOf("c", "ada", old...), 1},
		"without deletion": {&pb.RetentionPolicy{}, chatOf("c", "ada", old...), 0},
		"continued":        {&pb.RetentionPolicy{AutoDelete: true}, continued, 0},
		"for each call":    {&pb.RetentionPolicy{AutoDelete: true, PerCall: true}, continued, 1},
		"undated":          {&pb.RetentionPolicy{AutoDelete: true}, chatOf("c", "ada", said("user", "walnut", "")), 0},
	} {
		f := startForgetful(t)
		f.passDays(0) // the log's clock catches up with that of the file
		tt.policy.Name = "month"
		tt.policy.Days = 30
		tt.policy.IsDefault = true
		must[*pb.RetentionPolicy](t)(graphgrpc.NewArchiveServiceClient(f.conn).SetPolicy(f.ctx(), tt.policy))
		if got := f.importSummary(tt.file, importer.Options{}); got.Skipped != tt.skipped || got.SkippedExpired != tt.skipped {
			t.Errorf("%s: got %+v, want %d skipped", name, got, tt.skipped)
		}
		f.wantStored(name, "walnut", tt.skipped == 0)
		f.wantStored(name, "pear", tt.file == continued)
	}
}

func TestAnArchivedChatIsNotStoredAgain(t *testing.T) {
	t.Parallel()
	for _, date := range []string{"", "2025-03-01T09:00:00Z"} {
		f := startForgetful(t)
		messages := []string{said("user", "walnut", date), said("assistant", "Yes.", date), said("user", "quince", date)}
		f.importText(chatOf("c", "ada", messages...), importer.Options{})
		f.archiveEverySession()
		if got := f.importSummary(chatOf("c", "ada", messages...), importer.Options{}); got.Created+got.Skipped != 0 {
			t.Errorf("got %+v, want nothing new", got)
		}
		f.importText(chatOf("c", "ada", append(messages, said("assistant", "pear", date))...), importer.Options{})
		f.wantStored("grown", "walnut", false)
		f.wantStored("grown", "pear", true)
	}
}

func TestAChatKeepsItsPhotosAndMasksItsDetails(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	const head = `{"sessionId":"5f0c9b8a-0000-4000-8000-000000000001","timestamp":"2025-03-01T09:00:00Z",`
	lines := []string{
		head + `"type":"user","uuid":"u1","owner":"` + dave + `","message":{"role":"user","content":[{"type":"text","text":"Look"},` +
			`{"type":"image","source":{"type":"base64","media_type":"image/png","data":"UGhvdG9ncmFwaA=="}}]}}`,
		head + `"type":"assistant","uuid":"a1","parentUuid":"u1","message":{"id":"m1","content":[{"type":"text","text":"Ask ` + dave + `."}]}}`,
		head + `"type":"assistant","uuid":"a2","parentUuid":"a1","message":{"id":"m1","content":[{"type":"text","text":"Or me."},` +
			`{"type":"tool_use","id":"t1","name":"Read","input":{}}]}}`,
		head + `"type":"user","uuid":"u2","parentUuid":"a2","toolUseResult":{"author":"walnut ` + dave + `"},` +
			`"message":{"role":"user","content":[{"type":"tool_result","tool_use_id":"t1","content":"Read."}]}}`,
	}
	for _, end := range []int{1, 2, 3, 4, 2, 4} {
		f.importText(strings.Join(lines[:end], "\n")+"\n", importer.Options{})
	}
	chatRig{f.rig}.wantChatCounts(chatCounts{sessions: 1, prompts: 1, answers: 1, tools: 1})
	f.wantStored("masked", dave, false)
	f.wantStored("the metadata of a result", "walnut [mail]", true)
	f.wantStored("a completed answer", "Or me.", true)
	seen := must[*pb.GetContextResponse](t)(graphgrpc.NewCallServiceClient(f.conn).GetContext(f.ctx(), &pb.GetContextRequest{ResponseId: "m1"}))
	if !strings.Contains(seen.String(), "image") {
		t.Errorf("got the context %v, want the photo", seen)
	}
}
