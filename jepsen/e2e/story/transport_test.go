package story

// This file adds chains of Gemini interactions, which the Go client's transport records.

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A chain is a conversation whose requests have only the new question and the id of the previous answer.
type chain struct {
	previousID string
	calls      int
	// history has the messages, as stored, that the next call's context begins with.
	history []object
	// isCut is set once archival has taken the start of the history.
	isCut bool
}

type chains struct {
	chainOf map[string]*chain // by user
	// twin has the subject's name, key and ids, in a tenant that is neither archived nor erased.
	twin chain
}

// interactionTokens are those of every interaction.
var interactionTokens = &Call{Prompt: 100, Cached: 40, Completion: 6}

func (w *world) continueChains() {
	if w.chainOf == nil {
		w.chainOf = map[string]*chain{}
		for _, user := range w.regulars() {
			w.chainOf[user] = &chain{}
		}
	}
	for _, user := range slices.DeleteFunc(w.regulars(), w.isErased) {
		c := w.chainOf[user]
		if w.event == "archival" && c.calls > 0 {
			c.history = nil
			c.isCut = true
		}
		w.interact(c, user, regularQuestion(w.steps))
	}
	w.checkRegulars("interactions", interactionModel, object{"outcome": "succeeded", "cost": Sum(interactionTokens).Cost})
	w.continueTwin()
}

func (w *world) continueTwin() {
	const tenant = "twin"
	if w.twin.calls == 0 {
		w.post("/v1/tenants", object{"name": tenant})
	}
	w.tenant = tenant
	defer func() { w.tenant = "" }()
	w.interact(&w.twin, w.story.Subject, fmt.Sprint("Another tenant's request ", w.steps))
	w.fields(nil, "interactions-usage:tenant", tenant, w.get("/v1/usage"), object{"total.calls": w.twin.calls})
}

// interact adds a call to a chain, and checks its context. Two of three calls are streamed.
func (w *world) interact(c *chain, user, question string) {
	key := regularKey(interactionModel, user)
	id := fmt.Sprint(key, "-", w.steps)
	answer := fmt.Sprint("Reply ", w.steps)
	isStreamed := w.steps%3 != 0
	request := object{"model": interactionModel, "input": question, "stream": isStreamed}
	if c.previousID != "" {
		request["previous_interaction_id"] = c.previousID
	}
	w.callThroughTransport(client.Session{Key: key, User: user}, request, interactionReply(id, answer, isStreamed))
	c.previousID = id
	c.calls++

	if w.masking {
		question = strings.ReplaceAll(question, regularAddress, "[mail]")
	}
	c.history = append(c.history, object{"role": "user", "content": question})
	got := w.get("/v1/responses/" + id + "/context")
	got["messages"] = transcript(got.list("messages")...)
	w.fields(nil, "interaction-context", id, got, object{"messages": transcript(c.history...), "output.content": answer, "complete": !c.isCut})
	c.history = append(c.history, object{"role": "assistant", "content": answer})
}

// callThroughTransport sends a request to a provider, and waits until the next node in turn has recorded the call.
func (s *server) callThroughTransport(session client.Session, request object, reply http.Handler) {
	provider := httptest.NewServer(reply)
	defer provider.Close()
	graph := must(client.Config{Tenant: s.tenant, Timeout: stepTimeout}.Dial(s.address()))
	defer func() { _ = graph.Close() }() // Flush has emptied the queue
	ctx, cancel := context.WithTimeout(client.WithSession(s.ctx, session), stepTimeout)
	defer cancel()

	application := &http.Client{Transport: graph.Transport(provider.Client().Transport)}
	req := must(http.NewRequestWithContext(ctx, "POST", provider.URL+"/v1beta/interactions", strings.NewReader(encode(request))))
	res := must(application.Do(req))
	defer res.Body.Close()
	must(io.Copy(io.Discard, res.Body))
	check(graph.Flush(ctx))
}

// interactionReply answers in the forms of rpc/client/testdata/interaction.json.
func interactionReply(id, answer string, isStreamed bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		text := func(s string) object { return object{"type": "text", "text": s} }
		interaction := object{"id": id, "model": interactionModel, "status": "completed", "usage": object{
			"total_input_tokens": interactionTokens.Prompt, "total_cached_tokens": interactionTokens.Cached,
			"total_output_tokens": interactionTokens.Completion,
		}}
		if !isStreamed {
			interaction["steps"] = []object{{"type": "model_output", "content": []object{text(answer)}}}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, encode(interaction))
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for _, e := range []object{
			{"event_type": "interaction.created", "interaction": object{"id": id, "status": "in_progress"}},
			{"event_type": "step.start", "index": 0, "step": object{"type": "model_output"}},
			{"event_type": "step.delta", "index": 0, "delta": text(answer[:len(answer)/2])},
			{"event_type": "step.delta", "index": 0, "delta": text(answer[len(answer)/2:])},
			{"event_type": "step.stop", "index": 0},
			{"event_type": "interaction.completed", "interaction": interaction},
		} {
			fmt.Fprintf(w, "event: %s\ndata: %s\n\n", e.text("event_type"), encode(e))
		}
	}
}
