package story

// This file adds chat files, which are imported again after each event, one turn longer.

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// chatForms return a file with the messages of a conversation.
var chatForms = []struct {
	name  string
	write func(id, user string, messages []object) string
}{
	{"whole.jsonl", func(id, user string, messages []object) string {
		return encode(object{"threadId": id, "userId": user, "messages": messages}) + "\n"
	}},
	{"whole.csv", chatTable},
	{"recent.csv", func(id, user string, messages []object) string {
		return chatTable(id, user, messages[max(0, len(messages)-4):])
	}},
	{"other-model.csv", func(_, user string, messages []object) string {
		return chatTable("ticket-1", user, messages) // the id of whole.csv
	}},
}

func chatTable(id, user string, messages []object) string {
	return "Chat ID,User ID,role,content,model,logged_at\n" + strings.Join(each(messages, func(m object) string {
		return strings.Join([]string{id, user, m.text("role"), m.text("content"), m.text("model"), m.text("created_at")}, ",") + "\n"
	}), "")
}

// A growingChat is one conversation. Its model is its own, and another user has the same conversation id.
type growingChat struct{ form, user, model, path string }

func (w *world) writeChatFiles(user string) (files []growingChat) {
	for i, form := range chatForms {
		model := fmt.Sprint("file-", i, "-", slices.Index(Users, user))
		var messages []object
		for n := range 2 * w.steps {
			messages = append(messages, object{
				"role": []string{"user", "assistant"}[n%2], "content": fmt.Sprintf("Note %d for desk@files.example", n), "model": model,
				"created_at": w.epoch.Add((Days-1)*day + time.Duration(n)*time.Minute).Format(time.RFC3339),
			})
		}
		path := w.tempFile(form.name, form.write(fmt.Sprint("ticket-", i), user, messages))
		files = append(files, growingChat{form: form.name, user: user, model: model, path: path})
	}
	return files
}

// importChatFiles checks that each answer counts once, for its user, and that only archival begins another session.
func (w *world) importChatFiles() {
	files := w.writeChatFiles(Users[(slices.Index(Users, w.story.Subject)+1)%len(Users)])
	if !w.subjectErased || w.event == "erasure" { // a later event may move the data to a cluster that has had no erasure
		files = append(files, w.writeChatFiles(w.story.Subject)...)
	}
	if w.event == "archival" && w.steps > 1 {
		w.chatSuccessors++
		for _, f := range files {
			id := w.chatCalls(f)[0].text("session_id")
			w.post("/v1/sessions/"+id+"/archive", object{})
			w.archivedChats = append(w.archivedChats, archivedChat{id: id, user: f.user})
		}
	}
	w.command(append([]string{"import", fmt.Sprint("--strict=", w.event != "erasure")}, each(files, func(f growingChat) string { return f.path })...)...)
	for _, f := range files {
		calls := w.chatCalls(f)
		got := object{
			"calls": len(calls), "sessions": len(groupBy(calls, member("session_id"))),
			"of_user": len(w.pages("/v1/calls?model="+f.model+"&user="+url.QueryEscape(f.user), "calls")),
		}
		want := object{"calls": w.steps, "of_user": w.steps, "sessions": 1 + w.chatSuccessors}
		if w.isErased(f.user) {
			want = object{"calls": 0}
		}
		w.fields(nil, "chat-file:"+f.form, f.model, got, want)
	}
}

func (w *world) chatCalls(f growingChat) []object {
	return w.pages("/v1/calls?model="+f.model, "calls")
}

func (w *world) isErased(user string) bool { return w.subjectErased && user == w.story.Subject }

type chatFiles struct {
	archivedChats  []archivedChat
	chatSuccessors int
}

type archivedChat struct{ id, user string }

func (w *world) restoreChatFiles() {
	for _, chat := range w.archivedChats {
		if !w.isErased(chat.user) {
			w.post("/v1/sessions/"+chat.id+"/restore", object{})
		}
	}
	w.archivedChats = nil
}
