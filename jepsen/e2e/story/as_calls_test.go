package story

import (
	"fmt"
	"net/url"
	"time"
)

// importAsCalls imports the subject's history after each event, two turns longer, and records the next turn live. The next
// file has that turn too. Each answer must count once, and none may return after the erasure.
func (w *world) importAsCalls() {
	const model, key = "history-model", "history-ticket"
	user := w.story.Subject
	if w.subjectErased && w.event != "erasure" { // a later event may move the data to a cluster that has had no erasure
		return
	}
	var messages []object
	for n := range 4 * w.steps {
		messages = append(messages, object{
			"role": []string{"user", "assistant"}[n%2], "content": fmt.Sprintf("Entry %d for desk@files.example", n),
			"id": fmt.Sprint("history-", n), "model": model,
			"created_at": w.epoch.Add((Days-1)*day + time.Duration(n)*time.Minute).Format(time.RFC3339),
		})
	}
	last := len(messages) - 1
	file := w.tempFile("history.jsonl", encode(object{"conversation_id": key, "user_id": user, "messages": messages[:last-1]}))
	w.command("import", "--as-calls", fmt.Sprint("--strict=", !w.subjectErased), file)
	want := object{"calls": 0}
	if !w.subjectErased {
		w.command("import", file) // without the flag, it must add nothing
		answer := messages[last]
		w.post("/v1/calls", object{
			"session_key": key, "model": model, "input": messages[:last],
			"output": answer["content"], "call_id": answer["id"], "start_time": answer["created_at"],
		})
		want = object{"calls": 2 * w.steps, "of_user": 2 * w.steps, "sessions": 1}
	}
	calls := w.pages("/v1/calls?model="+model, "calls")
	w.fields(nil, "as-calls", model, object{
		"calls": len(calls), "sessions": len(groupBy(calls, member("session_id"))),
		"of_user": len(w.pages("/v1/calls?model="+model+"&user="+url.QueryEscape(user), "calls")),
	}, want)
}
