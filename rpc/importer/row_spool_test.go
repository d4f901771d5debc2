package importer

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// sessionsWithin returns the id and the texts of each session of a file, and the reports, with a limit on memory.
func sessionsWithin(t *testing.T, limit int, name, text string) (sessions, reports []string) {
	report := func(_, format string, args ...any) { reports = append(reports, fmt.Sprintf(format, args...)) }
	r := &reader{source: textSource(name, text), limit: limit, problem: report, note: report}
	err := r.each(t.Context(), func(g Graph) error {
		session := g.chat.Session.Id
		for _, turn := range g.chat.Turns {
			session += " " + turn.Text()
		}
		sessions = append(sessions, session)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sessions, reports
}

func TestRowsThatOutgrowMemoryGiveTheSameSessions(t *testing.T) {
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	const chats, turns, limit = 40, 3, 4 << 10
	// In a row, CHAT and TURN stand for its numbers. All chats have their first row before any has its second.
	const response = `{"request":{"model":"m","input":"q CHAT TURN"PREVIOUS},"response":{"id":"resp_CHAT_TURN","object":"response",` +
		`"output":[{"type":"message","role":"assistant","content":[{"type":"output_text","text":"a CHAT TURN"}]}]}}`
	for name, tt := range map[string]struct {
		header      string
		rows        []string
		newestFirst bool
	}{
		"table.csv": {header: "conversation_id,role,content\n", rows: []string{"CHAT,user,q CHAT TURN", "CHAT,assistant,a CHAT TURN"}},
		"answers without an id.jsonl": {rows: []string{
			`{"chat_id":"c-CHAT","role":"user","content":"q CHAT TURN"}` + "\n" + `{"role":"assistant","content":"a CHAT TURN"}`,
		}},
		"halves.jsonl": {rows: []string{
			`{"session_id":"c-CHAT","request_id":"CHAT-TURN","request":{"model":"m","messages":[{"role":"user","content":"q CHAT TURN"}]}}`,
			`{"request_id":"CHAT-TURN","response":{"choices":[{"message":{"role":"assistant","content":"a CHAT TURN"}}]}}`,
		}},
		"responses.jsonl":    {rows: []string{response}},
		"newest first.jsonl": {rows: []string{response}, newestFirst: true},
	} {
		var lines []string
		for turn := range turns {
			for _, row := range tt.rows {
				for chat := range chats {
					previous := ""
					if turn > 0 {
						previous = fmt.Sprintf(`,"previous_response_id":"resp_%d_%d"`, chat, turn-1)
					}
					lines = append(lines, strings.NewReplacer("CHAT", fmt.Sprint(chat), "TURN", fmt.Sprint(turn), "PREVIOUS", previous).Replace(row))
				}
			}
		}
		if tt.newestFirst {
			slices.Reverse(lines)
		}
		text := tt.header + strings.Join(lines, "\n")
		want, wantReports := sessionsWithin(t, MaxConversationBytes, name, text)
		got, reports := sessionsWithin(t, limit, name, text)
		if diff := cmp.Diff(want, got) + cmp.Diff(wantReports, reports); diff != "" || len(got) != chats {
			t.Errorf("%s: %d sessions, want %d (-want +got):\n%s", name, len(got), chats, diff)
		}
	}
	if left, err := os.ReadDir(temporary); len(left) > 0 || err != nil {
		t.Errorf("temporary files are left: %v, %v", left, err)
	}
}

func TestAConversationThatOutgrowsMemoryIsCutWithANote(t *testing.T) {
	const rows = 100
	text := "conversation_id,role,content\n"
	for i := range rows {
		text += fmt.Sprintf("long,user,question %d\n", i)
	}
	sessions, reports := sessionsWithin(t, 4<<10, "table.csv", text)
	if got := strings.Count(strings.Join(sessions, ""), "question"); got != rows {
		t.Errorf("got %d messages, want %d", got, rows)
	}
	if !strings.Contains(strings.Join(reports, "\n"), "may become several sessions") {
		t.Errorf("got the reports %q", reports)
	}
}
