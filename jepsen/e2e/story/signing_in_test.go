package story

// This file adds a user whom only request bodies state at first, and an experiment's task in that conversation.

import "strings"

func (w *world) signIn(user string) {
	key := w.sharedName("sign-in")
	say := func(call object) string {
		text := w.sharedText("sign-in", user)
		call["session_key"] = key
		call["call_id"] = text
		call["input"] = object{"user": key + "-hash", "messages": []object{{"role": "user", "content": text}}}
		call["output"] = "Done."
		w.post("/v1/calls", call)
		return text
	}
	recall := func(answer, text, traceID string, want bool) {
		block := w.post("/v1/recall", object{"q": text, "user": user, "experiment_trace_ids": []string{traceID}}).text("text")
		w.count(nil, answer, text, strings.Count(block, text), want)
	}
	first := say(object{})
	say(object{"session_metadata": object{"user": user}})
	inTask := say(object{"environment": "experiment", "trace_id": key})
	recall("recall:before-sign-in", first, key, true)
	recall("recall:own-task", inTask, key, true)
	recall("recall:other-task", inTask, "other", false)
}
