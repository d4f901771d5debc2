//test:norace-file

package apitest

import (
	"fmt"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func TestALiveCallOfANewUserJoinsAnImportedChatOnlyWithItsHistory(t *testing.T) {
	t.Parallel()
	const chat = `{"conversation_id":"chat-17",%s"messages":[{"role":"assistant","content":"Hello!"},
		{"role":"user","content":"Ich nehme Insulin"},{"role":"assistant","id":"noted","content":"Noted."}%s]}`
	const moreMessages = `,{"role":"user","content":"Und Metformin"},{"role":"assistant","content":"That too."}`
	said := func(role, text string) obj { return obj{"role": role, "content": text} }
	greeting, question := said("assistant", "Hello!"), said("user", "When?")
	history := []any{said("user", "Ich nehme Insulin"), said("assistant", "Noted."), question}
	bob := obj{"user_id": "bob"}
	for name, c := range map[string]struct {
		user  string
		call  obj
		joins bool
	}{
		"no user":           {"", obj{"input": "When?"}, true},
		"the same user":     {`"user_id":"bob",`, obj{"input": "When?", "session_metadata": bob}, true},
		"with the history":  {"", obj{"input": history, "session_metadata": bob}, true},
		"after its answer":  {"", obj{"input": "When?", "previous_call_id": "noted", "session_metadata": bob}, true},
		"a first user":      {"", obj{"input": "When?", "session_metadata": bob}, false},
		"the same greeting": {"", obj{"input": []any{greeting, question}, "session_metadata": bob}, false},
		"another user":      {`"user_id":"ada",`, obj{"input": "When?", "session_metadata": bob}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := chatRig{startNodes(t, 1)[0]}
			r.importChats(fmt.Sprintf(chat, c.user, ""), importer.Options{})
			imported := r.sessionsOfPrompts()["Ich nehme Insulin"]
			c.call["session_key"] = "chat-17"
			c.call["output"] = "Noon."
			live := r.record(c.call).SessionId
			if joins := live == imported; joins != c.joins {
				t.Fatalf("the call joins the chat: %t", joins)
			}
			if _, reports := r.importChats(fmt.Sprintf(chat, c.user, moreMessages), importer.Options{}); reports != "" {
				t.Errorf("the grown file: %s", reports)
			}
			if got := r.sessionsOfPrompts()["Und Metformin"]; got != imported {
				t.Errorf("the chat grew in session %q, want %s", got, imported)
			}
			next := obj{"session_key": "chat-17", "session_metadata": c.call["session_metadata"], "input": "Where?", "output": "Here."}
			if got := r.record(next).SessionId; !c.joins && got != live {
				t.Errorf("the next call is in session %s, want %s", got, live)
			}
		})
	}
}

// sessionsOfPrompts returns the id of each prompt's session, by its text.
func (r chatRig) sessionsOfPrompts() map[string]string {
	sessions := map[string]string{}
	export, _ := r.exportAs(&pb.ExportRequest{})
	for _, part := range export {
		for _, n := range part.Nodes {
			sessions[n.GetPrompt().GetContent()] = n.GetPrompt().GetSessionId()
		}
	}
	return sessions
}
