package story

// This file adds imported system prompts to the erasure.

import "strings"

// eraseBesideSystemPrompts runs an erasure, which must take the subject's own system prompt and keep a shared one.
func (w *world) eraseBesideSystemPrompts(args []string) {
	const personal, shared = "The customer keeps bees.", "Answer like a librarian."
	chat := func(id, user, system string) string {
		messages := []object{{"role": "system", "content": system}, {"role": "user", "content": "Hello?"}}
		return encode(object{"conversation_id": id, "user_id": user, "messages": messages}) + "\n"
	}
	chats := chat("bees", w.story.Subject, personal) + chat("books", w.story.Subject, shared) + chat("maps", "visitor", shared)
	w.command("import", "--strict", w.tempFile("prompts.jsonl", chats))
	w.eraseBesideNearMiss(args)
	export := w.command("export", "--omit-archives")
	w.count(nil, "system-prompt", personal, strings.Count(export, personal), false)
	w.count(nil, "system-prompt", shared, strings.Count(export, shared), true)
	for _, s := range w.pages("/v1/sessions?", "sessions") {
		if strings.Contains(encode(s["metadata"]), `"visitor"`) { // the model does not have it
			w.call("DELETE", "/v1/sessions/"+s.text("id"), "")
		}
	}
}
