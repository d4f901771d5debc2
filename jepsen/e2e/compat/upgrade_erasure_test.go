package compat

import (
	"fmt"
	"testing"
)

// handedErasures leaves an erasure incomplete at each step of an upgrade, and finishes it at the next one, where the other
// release may lead. It also makes writes that have more fields at level 9, so that the digests show a field that is proposed early.
type handedErasures struct {
	t *testing.T
	// key is that of their tenant.
	key   string
	steps int
	// incomplete is the id of the erasure that the last step left.
	incomplete string
}

func newHandedErasures(t *testing.T, operator program) *handedErasures {
	operator.retry(t, "tenant", "create", "erasing")
	key := field(operator.read(t, "key create --tenant erasing --role admin -o json")[0], "key").(string)
	return &handedErasures{t: t, key: key}
}

func (h *handedErasures) step(address string) {
	t, a, client := h.t, api{address, h.key}, current.at(address).with("MEMORY_GRAPH_API_KEY="+h.key)
	if h.incomplete != "" {
		client.run(t, "erase", "finish", h.incomplete, "--erase-all")
		expectJSON(t, "the finished erasure", client.read(t, "erase show "+h.incomplete+" -o json"), `[{"state": "done"}]`)
		expectTexts(t, client, map[string]bool{"Coimbra": false, "Prefers tea": true})
	}
	h.steps++
	user := fmt.Sprint("user-", h.steps)
	for put := range 2 {
		a.post(t, "/v1/memories", `{"namespace": ["kept"], "key": %q, "user": "jon", "text": "Prefers tea", "metadata": {"put": "%d"}}`, user, put)
	}
	recalled := field(a.retry(t, "GET", "/v1/recall?q=tea&user=jon&namespace=kept", ""), "text")
	ask(t, a, "jon-"+user, `{"user": "jon"}`, fmt.Sprint(recalled, "\n\nWhat do I drink?"))

	ask(t, a, "chat-"+user, fmt.Sprintf(`{"user": %q}`, user), questions["ines"])
	ask(t, a, "title-"+user, `{}`, "Write a title for: "+questions["ines"])
	h.incomplete = beginErasure(t, client, user)
}
