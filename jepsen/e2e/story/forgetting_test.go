package story

// This file adds memories that are deleted, the histories that repeat them afterwards, and private chats.

import (
	"fmt"
	"strings"
)

// A forgottenFact was said by a user, stored as a memory and deleted. replaced is a second fact, whose memory a put changed.
// private is a third, which the user said in a private chat.
type forgottenFact struct{ user, text, source, replaced, private string }

// forget adds a fact for each user, and resends the earlier ones as history in new conversations.
func (w *world) forget(users []string) {
	say := func(user, name string, input any) string {
		return w.post("/v1/calls", object{
			"session_key": w.sharedName(name), "call_id": w.sharedName(name), "session_metadata": object{"user_id": user},
			"input": input, "output": "Done.",
		}).text("prompt_id")
	}
	for i, f := range w.forgotten {
		say(f.user, fmt.Sprint("resent-", i), []object{
			{"role": "user", "content": f.text}, {"role": "assistant", "content": "Done."}, {"role": "user", "content": "Go on."},
		})
	}
	for _, user := range users {
		text := w.sharedText("forgotten", user)
		source := say(user, "forgotten-"+user, text)
		id := w.post("/v1/memories", object{"text": text, "source_ids": []string{source}}).text("id")
		w.post("/v1/memories/batch", object{"deletes": []object{{"id": id}}})
		key := w.sharedName("replaced")
		replaced := w.sharedText("forgotten", user)
		w.post("/v1/memories", object{"key": key, "text": replaced, "source_ids": []string{say(user, "replaced-"+user, replaced)}})
		w.post("/v1/memories", object{"key": key, "text": "Corrected."})
		w.post("/v1/memories/batch", object{"deletes": []object{{"key": key}}})
		private, chat := w.sharedText("forgotten", user), w.sharedName("private-"+user)
		w.post("/v1/calls", object{
			"session_key": chat, "call_id": chat, "session_metadata": object{"user_id": user, "memory": "off"},
			"input": private, "output": "Done.",
		})
		w.forgotten = append(w.forgotten, forgottenFact{user, text, source, replaced, private})
	}
}

// readForgotten checks that Recall has no forgotten or private fact, and that only an erasure removes a tombstone.
func readForgotten(w *world) {
	tombstones := w.call("POST", "/v1/nodes:query", encode(object{"node_type": "NODE_TYPE_FORGOTTEN"}))
	for _, f := range w.forgotten {
		w.count(nil, "tombstones", f.text, strings.Count(tombstones, f.source), !w.subjectErased || f.user != w.story.Subject)
		block := w.post("/v1/recall", object{"q": f.text, "user": f.user}).text("text")
		w.count(nil, "recall-turn:forgotten", f.text, strings.Count(block, f.text), false)
		profile := w.post("/v1/recall", object{"q": f.replaced, "user": f.user, "profile": true, "recent_messages": true}).text("text")
		w.count(nil, "recall-turn:replaced", f.replaced, strings.Count(profile, f.replaced), false)
		for _, recall := range []object{{"q": f.private, "user": f.user}, {"q": f.private}} {
			w.count(nil, "recall-turn:private", f.private, strings.Count(w.post("/v1/recall", recall).text("text"), f.private), false)
		}
	}
}
