//test:norace-file

package search_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func TestWhatOccursWholeRanksFirstAndIsShown(t *testing.T) {
	t.Parallel()
	r := start(t)
	log := strings.Repeat("compiled a unit without warnings\n", 200)
	url := "https://api.example.com/v2/orders?" + strings.Repeat("expand=lines&", 15) + "page=7"
	texts := map[string]string{
		"services/billing/src/main.go": "panic in /home/ci/%s:42", `C:\new\table.txt`: "cannot open %s", url: "GET %s failed",
		"max_retry_count": "self.%s = 3", "std::vector::push_back": "in %s()", "10.0.0.1": "dial %s:443", "fetchUserName": "api.%s()",
	}
	for _, whole := range slices.Sorted(maps.Keys(texts)) {
		scattered := strings.FieldsFunc(strings.ReplaceAll(whole, "UserName", ".user.name"), func(r rune) bool { return strings.ContainsRune(`/\.:_?&=`, r) })
		r.addTexts([]string{log + fmt.Sprintf(texts[whole], whole) + "\n" + log})
		r.addTexts(append(slices.Repeat([]string{strings.Join(scattered, " ")}, 300), whole+"5", "9"+whole))
		for _, q := range []string{whole, "why does `" + whole + "` fail?"} {
			first := txntest.Must(r.trySearch(&pb.SearchRequest{Q: q}))(t).Hits[0]
			text := []rune(first.Snippet)
			marked := slices.ContainsFunc(first.Highlights, func(h *pb.TextRange) bool {
				return strings.Contains(string(text[h.Start:h.End]), whole)
			})
			if !marked || len(first.Node.GetPrompt().GetContent()) < len(log) {
				t.Errorf("%s: the first hit is %q with %v", q, first.Snippet, first.Highlights)
			}
		}
	}
}

func TestFragmentsPrefixesAndFormsAreFound(t *testing.T) {
	t.Parallel()
	r := start(t)
	nested := txntest.Must(json.Marshal(obj{"text": `{"city": "M\u00fcnchen", "note": "a\nokapi"}`}))(t)
	r.addTexts([]string{
		"commit 9fceb02d0ae598e95dc970b74767f19372d61af8", "commit 9fceb02e", "order #W2378156", "to v1.2.3", "at 2024-05-15T15:00:00",
		"run 0196fd1e-4a2b-7c3d-8e4f-0123456789ab", "reply chatcmpl-9xYzAb3dEf7gH1jK", "he is running", "a run", "refunded", "refuse",
		"mcp_get_weather", "api.getForecast", "Zwei Rechnungen fehlen", "Я оплатил заказы", "\x1b[1;31mpanic\x1b[0m", string(nested),
	})
	for q, want := range map[string][]string{
		"9fceb02d":      {"commit [9fceb02d0ae598e95dc970b74767f19372d61af8]"},
		"9fceb02":       {"commit [9fceb02e]", "commit [9fceb02d0ae598e95dc970b74767f19372d61af8]"},
		"2378156":       {"order #W[2378156]"},
		"W23781":        {"order #[W2378156]"},
		"W2378157":      nil,
		"1.2.3":         {"to v[1.2.3]"},
		"v1.2*":         {"to [v1.2.3]"},
		"2024-05-15":    {"at [2024-05-15]T15:00:00"},
		"0196fd1e-4":    {"run [0196fd1e-4a2b-7c3d-8e4f-0123456789ab]"},
		"9xYzAb3*":      {"reply chatcmpl-[9xYzAb3dEf7gH1jK]"},
		"runni*":        {"he is [running]"},
		"running*":      {"he is [running]"},
		"REFUN*":        {"[refunded]"},
		"ref* -refun*":  {"[refuse]"},
		"**refun**":     nil,
		"get_wea*":      {"mcp_[get_wea]ther"},
		"getFore*":      {"api.[getFore]cast"},
		"зака*":         {"Я оплатил [заказы]"},
		"заказ":         {"Я оплатил [заказы]"},
		"Rechnung":      {"Zwei [Rechnungen] fehlen"},
		"panic":         {"[panic]"},
		"munchen okapi": {"{\"text\":\"{\"city\": \"[München]\", \"note\": \"a\n[okapi]\"}\"}"},
	} {
		r.wantSnippets(&pb.SearchRequest{Q: q, MatchesOnly: true}, want...)
	}
	if reply := txntest.Must(r.trySearch(&pb.SearchRequest{Q: "re*"}))(t); len(reply.Warnings) != 1 {
		t.Errorf("re* = %v, want a warning", reply)
	}
}

func TestSessionsAreFoundByTitleOrKeyAndCallsByID(t *testing.T) {
	t.Parallel()
	r := start(t)
	titled := txntest.Must(r.CreateSession(t.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"title": "Holiday plans"}}))(t)
	keyed := r.Turn("ticket-4711", "my printer is stuck", "a:open the tray")
	r.Turn("ticket-4712", "is it like ticket 4711?", "a:see chatcmpl-77 and call_abc")
	for q, want := range map[string]string{"holidays": titled.Id, "ticket-4711": keyed.SessionId, titled.Id: titled.Id} {
		got := txntest.Must(r.trySearch(&pb.SearchRequest{Q: q, GroupBySession: true}))(t).Sessions
		if len(got) == 0 || got[0].Session.Id != want {
			t.Errorf("sessions for %s = %v, want %s first", q, got, want)
		}
	}
	r.wantSnippets(&pb.SearchRequest{Q: "holiday"})
	r.wantSnippets(&pb.SearchRequest{Q: "holiday", Types: []pb.NodeType{stored.SessionType}, SessionId: titled.Id}, "[Holiday] plans")

	tool := obj{"id": "call_abc", "type": "function", "function": obj{"name": "fetch", "arguments": "{}"}}
	call := r.Record(obj{"call_id": "chatcmpl-77", "input": "go", "output": obj{"role": "assistant", "tool_calls": []any{tool}}})
	for id, want := range map[string]string{"chatcmpl-77": call.ResponseId, "call_abc": call.ToolInvocationIds[0], call.PromptId: call.PromptId} {
		for _, order := range []string{"", "time"} {
			if hits := r.searchAll(&pb.SearchRequest{Q: id, OrderBy: order}); len(hits) == 0 || hits[0].Node.Id != want {
				t.Errorf("hits for %s by %q = %v, want %s first", id, order, hits, want)
			}
		}
	}
}

func TestHitsInOrderOfTimeHaveEveryWord(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.addTexts([]string{"disk full 3", "full disk 9", "disk 0", "a/b 2", "b/a a b 1"}, 3, 9, 0, 2, 1)
	r.wantSnippets(&pb.SearchRequest{Q: "a/b", OrderBy: "time"}, "[a/b] 2") // the next texts are another segment
	r.addTexts([]string{"disks are full 5", "disk full, disk full 1"}, 5, 1)
	want := []string{"[disk] [full], [disk] [full] 1", "[disk] [full] 3", "[disks] are [full] 5", "[full] [disk] 9"}
	r.wantSnippets(&pb.SearchRequest{Q: "the disk ful*", OrderBy: "time", Limit: 1}, want...)
	slices.Reverse(want)
	r.wantSnippets(&pb.SearchRequest{Q: "disk full", OrderBy: "time_asc", Limit: 3}, want...)

	for day := range 3 { // more than one round of candidates
		r.addTexts(slices.Repeat([]string{"tick"}, 50), slices.Repeat([]int{(day + 1) % 3}, 50)...)
		r.searchAll(&pb.SearchRequest{Q: "tock"})
	}
	hits := r.searchAll(&pb.SearchRequest{Q: "tick", OrderBy: "time", Limit: 40})
	sorted := slices.IsSortedFunc(hits, func(a, b *pb.SearchHit) int {
		return b.Node.GetPrompt().Timestamp.AsTime().Compare(a.Node.GetPrompt().Timestamp.AsTime())
	})
	if len(hits) != 150 || !sorted {
		t.Errorf("%d hits, sorted: %v; want 150, newest first", len(hits), sorted)
	}
}

func TestALongTextRanksByItsBestPassage(t *testing.T) {
	t.Parallel()
	r := start(t)
	filler := strings.Repeat("lorem ipsum ", 100)
	together := filler + "zebra okapi " + filler + filler
	apart := "zebra zebra " + filler + filler + "okapi okapi"
	for _, text := range []string{together, apart} {
		r.addTexts([]string{text})
	}
	hits := r.searchAll(&pb.SearchRequest{Q: "zebra okapi"})
	if len(hits) != 2 || hits[0].Node.GetPrompt().Content != together || hits[1].Signals["words"] > 0.6 {
		t.Fatalf("hits = %v, want the text with both words in one passage first", hits)
	}
	hits[1].Node.GetPrompt().Content = "zebra okapi " + filler + filler
	txntest.Must(r.UpdateNode(t.Context(), &pb.UpdateNodeRequest{Node: hits[1].Node}))(t)
	hits = r.searchAll(&pb.SearchRequest{Q: "zebra okapi"})
	if hits[1].Signals["words"] < 0.9 {
		t.Errorf("after the update the second hit has %v, want about the score of the first", hits[1].Signals)
	}
}

func TestAQuestionPrefersTheSideThatItAsksAbout(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.Turn("k", "kayak", "a:kayak")
	for q, want := range map[string]pb.NodeType{
		"Where is my kayak?": pb.NodeType_NODE_TYPE_PROMPT, "Which kayak did you recommend to me?": pb.NodeType_NODE_TYPE_RESPONSE,
	} {
		if first := r.searchAll(&pb.SearchRequest{Q: q})[0]; first.Node.Type != want || first.Signals["speaker"] == 0 {
			t.Errorf("%s: the first hit is %v", q, first)
		}
	}
}
