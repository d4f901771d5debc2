package story

// This file adds a user whose facts are extracted, and who asks to forget each one after the next event.

import (
	"fmt"
	"io"
	"net/http"
	"strings"
)

const (
	includedInstruction = "Remember what the user collects."
	statementPrefix     = "I collect "
	forgetPrefix        = "Please forget that I collect "
	collectionCue       = "gifts"
)

// extractCollections is the extraction endpoint. It knows only the two sentences above, and finds nothing unless its
// instructions have the text of the included prompt.
func extractCollections(w http.ResponseWriter, r *http.Request) {
	messages := decode(string(must(io.ReadAll(r.Body)))).list("messages")
	input := decode(messages[1].text("content"))
	facts := []object{}
	requests := []object{}
	for _, m := range input.list("user_messages") {
		quote := m.text("text")
		item, isStatement := strings.CutPrefix(quote, statementPrefix)
		if isStatement && strings.Contains(messages[0].text("content"), includedInstruction) {
			facts = append(facts, object{"text": "Collects " + item, "quote": quote, "cues": collectionCue})
		}
		item, isRequest := strings.CutPrefix(quote, forgetPrefix)
		for _, memory := range input.list("memories") {
			if isRequest && memory.text("text") == "Collects "+item {
				requests = append(requests, object{"quote": quote, "memory_id": memory.text("id")})
			}
		}
	}
	answer := encode(object{"facts": facts, "forget": requests})
	fmt.Fprint(w, encode(object{"choices": []object{{"finish_reason": "stop", "message": object{"content": answer}}}}))
}

func collectedItem(n int) string { return fmt.Sprintf("lot%03d", n) }

// readExtraction checks that the last fact is recalled by its cue, and that no forgotten one is recalled at all. It then
// replaces that fact. The user has a tenant of their own, so the other ways out check that nothing leaves it.
func readExtraction(w *world) {
	const tenant = "learning"
	if w.extracted == 0 {
		w.post("/v1/tenants", object{"name": tenant})
	}
	w.tenant = tenant
	defer func() { w.tenant = "" }()
	if w.extracted == 0 {
		w.command("prompt", "create", "subject", "--label", "production", "--text", includedInstruction)
		w.command("prompt", "create", "facts", "--label", "production", "--text", "@@@langfusePrompt:name=subject|label=production@@@")
	} else {
		w.checkExtracted()
		w.sayAndExtract(forgetPrefix + collectedItem(w.extracted))
	}
	w.extracted++
	w.sayAndExtract(statementPrefix + collectedItem(w.extracted))
	w.checkExtracted()
}

func (w *world) sayAndExtract(text string) {
	w.post("/v1/calls", object{
		"call_id": text, "session_key": text, "session_metadata": object{"user_id": "collector"}, "input": text, "output": "Noted.",
	})
	w.post("/v1/memories/extract", object{"session_key": text, "namespace": []string{"users", "{user_id}"}, "instructions_prompt": "facts"})
}

func (w *world) checkExtracted() {
	recall := func(question string) string {
		return w.post("/v1/recall", object{"q": question, "user": "collector"}).text("text")
	}
	last := "Collects " + collectedItem(w.extracted)
	w.count(nil, "recall-memory:cue", last, strings.Count(recall(collectionCue), last), true)
	for n := 1; n < w.extracted; n++ {
		item := collectedItem(n)
		w.count(nil, "recall:asked-to-forget", item, strings.Count(recall(statementPrefix+item), item), false)
	}
}
