package clitest

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// chatRows returns the messages from first up to end of a user's conversation, as a table.
func chatRows(user string, first, end int) string {
	rows := "Chat ID,User ID,role,content,ts_utc\n"
	for i := first; i < end; i++ {
		rows += fmt.Sprintf("ticket-7,%s,%s,Message %d,2025-03-01T10:%02[3]d:00Z\n", user, []string{"user", "assistant"}[i%2], i)
	}
	return rows
}

// chatLine returns an undated conversation as one line.
func chatLine(user string, texts ...string) string {
	var messages []string
	for i, text := range texts {
		messages = append(messages, fmt.Sprintf(`{"role":%q,"content":%q}`, []string{"user", "assistant"}[i%2], text))
	}
	return fmt.Sprintf(`{"thread_id":"t","userId":%q,"messages":[%s]}`+"\n", user, strings.Join(messages, ","))
}

func importText(t *testing.T, address, text string, flags ...string) (remarks string) {
	t.Helper()
	r := execute(t, text, append([]string{"import", "-", "--address", address}, flags...)...)
	if r.code != exitOK {
		t.Fatalf("import of %s: %+v", text, r)
	}
	return r.err
}

func wantOfUser(t *testing.T, address, user string, sessions, answers int) {
	t.Helper()
	export := mustAt(t, address, "export", "--user", user)
	got := [2]int{strings.Count(export, `"session":{`), strings.Count(export, `"response":{`)}
	if want := [2]int{sessions, answers}; got != want {
		t.Errorf("sessions and answers of %s: got %v, want %v", user, got, want)
	}
}

func TestImportContinuesAConversationWhoseUserAndMessagesAgree(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, c := range []struct {
		user              string
		files             []string
		sessions, answers int
	}{
		{"grown", []string{chatLine("grown", "a", "b"), chatLine("grown", "a", "b", "c", "d"), chatLine("grown", "a")}, 1, 2},
		{"edited", []string{chatLine("edited", "a", "b"), chatLine("edited", "a", "x", "c", "d")}, 2, 3},
		{"states", []string{chatLine("states", "a", "b") + chatLine("states", "a", "b and more", "c", "d")}, 1, 2},
		{"days", []string{chatRows("days", 0, 3), chatRows("days", 3, 6), chatRows("days", 5, 8), chatRows("days", 0, 10)}, 1, 5},
		{"second", []string{chatRows("first", 0, 2) + chatRows("second", 0, 4)}, 1, 2},
		{"body", []string{`{"session_id":"s","request":{"model":"m","user":"body","messages":[{"role":"user","content":"a"}]},"response":"b"}`}, 1, 1},
	} {
		for _, file := range c.files {
			importText(t, s.api, file, "--strict")
		}
		wantOfUser(t, s.api, c.user, c.sessions, c.answers)
	}
}

func TestImportSkipsWhatPredatesAnErasure(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	files := []string{chatRows("ada", 0, 2), chatLine("ada", "Message", "b"), `{"memory":"Message","userId":"ada","created_at":"2025-03-01"}`}
	for _, file := range files {
		importText(t, s.api, file)
	}
	later := fmt.Sprintf("ticket-7,ada,user,Back,%s\nticket-7,ada,assistant,Hello,%[1]s\n", time.Now().Add(4*time.Minute).Format(time.RFC3339))
	files = append(files, mustAt(t, s.api, "export"), chatRows("ada", 0, 2)+later)
	mustAt(t, s.api, "erase", "--user", "ada")
	for _, file := range files {
		if remarks := importText(t, s.api, file); !strings.Contains(remarks, "was erased at") {
			t.Errorf("%s: got %q, want a report of the erasure", file, remarks)
		}
	}
	if export := mustAt(t, s.api, "export"); strings.Contains(export, "Message") {
		t.Errorf("erased text is back:\n%s", export)
	}
	wantOfUser(t, s.api, "ada", 1, 1)
}

func TestImportNotesColumnsThatAFlagCanName(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const file = "Customer No;Asked;q;a\nc7;2025-03-01T10:00:00Z;When?;Noon.\n"
	flags := []string{"--strict", "--column", "Q=prompt", "--column", "a=answer"}
	remarks := importText(t, s.api, file, flags...)
	for _, hint := range []string{"Customer No=user", "Asked=time"} {
		if !strings.Contains(remarks, hint) {
			t.Errorf("got %q, want the hint %s", remarks, hint)
		}
		flags = append(flags, "--column", hint)
	}
	remarks = importText(t, s.api, file, flags...)
	if strings.Count(remarks, "omitted:") != 1 || !strings.Contains(remarks, "were not stored") {
		t.Errorf("got %q, want only a note that the stored time stays", remarks)
	}
	wantOfUser(t, s.api, "c7", 1, 1)
	if r := execute(t, file, "import", "-", "--column", "q=colour", "--address", s.api); r.code != exitUsage {
		t.Errorf("an unknown meaning gives %+v", r)
	}
}
