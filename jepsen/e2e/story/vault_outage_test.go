package story

// This file erases a user while the vault is down.

import (
	"fmt"
	"net/http"
	"os"
	"strings"
)

// eraseDuringOutage erases a user whom the model does not have. Her live session and her memory must be gone before the
// vault returns, and afterwards also the records that only her archive leads to.
func (w *world) eraseDuringOutage() {
	const user, words, trace = "outage@example.com", "She phoned during the outage", "07a9e07a9e07a9e07a9e07a9e07a9e01"
	say := func(key string, call object) string {
		call["call_id"] = key
		call["input"] = words
		call["output"] = "Noted."
		return w.post("/v1/calls", call).text("session_id")
	}
	metadata := object{"user_id": user}
	archived := say("outage-archived", object{"session_key": "outage-archived", "session_metadata": metadata, "trace_id": trace})
	w.post("/v1/sessions/"+archived+"/archive", object{})
	live := say("outage-live", object{"session_key": "outage-live", "session_metadata": metadata})
	say("outage-anonymous", object{"trace_id": trace})
	w.post("/v1/scores", object{"id": "outage", "name": "helpful", "value": 0, "trace_id": trace, "comment": words})
	memory := w.post("/v1/memories", object{"key": "outage", "text": words, "metadata": metadata}).text("id")

	unmounted := w.vault + "-unmounted"
	check(os.Rename(w.vault, unmounted))
	erasure := "/v1/erasures/" + w.post("/v1/erasures", object{"user": user}).text("erasure_id")
	w.await(func() error {
		for _, id := range []string{live, memory} {
			if status, _ := w.request("GET", "/v1/nodes/"+id, ""); status != http.StatusNotFound {
				return fmt.Errorf("record %s waits for the vault", id)
			}
		}
		return nil
	})
	w.await(func() error {
		if shown := w.get(erasure); shown.text("state") != "deleting" || shown.text("problem") == "" {
			return fmt.Errorf("the erasure does not wait for the vault: %v", shown)
		}
		return nil
	})
	check(os.Rename(unmounted, w.vault))
	w.await(func() error {
		if shown := w.get(erasure); shown.text("finished_at") == "" {
			return fmt.Errorf("the erasure has not finished: %v", shown)
		}
		return nil
	})
	if shown := w.get(erasure); shown.number("sessions_unmatched") > 0 { // the story has imported masked users
		w.fields(nil, "erasure", "gap", object{"state": shown.text("state")}, object{"state": "incomplete"})
		w.command("erase", "finish", shown.text("erasure_id"), "--keep", "unmatched")
	}
	w.fields(nil, "erasure", "outage", object{"state": w.get(erasure).text("state")}, object{"state": "done"})
	w.count(nil, "export:outage", words, strings.Count(w.command("export", "--omit-archives"), words), false)
}
