//test:norace-file

package apitest

import (
	"fmt"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// insulinChat takes its id, further members and further messages.
const insulinChat = `{"conversation_id":%q,%s"messages":[{"role":"assistant","content":"Hello!"},
	{"role":"user","content":"Ich nehme Insulin"},{"role":"assistant","id":"noted","content":"Noted."}%s]}`

func TestALiveCallJoinsAnImportedChatOnlyWithItsUserOrItsHistory(t *testing.T) {
	t.Parallel()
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
		"no user":           {"", obj{"input": "When?"}, false},
		"not its user":      {`"user_id":"ada",`, obj{"input": "When?"}, false},
		"only the history":  {"", obj{"input": history}, true},
		"the same user":     {`"user_id":"bob",`, obj{"input": "When?", "session_metadata": bob}, true},
		"with the history":  {"", obj{"input": history, "session_metadata": bob}, true},
		"after its answer":  {"", obj{"input": "When?", "previous_call_id": "noted", "session_metadata": bob}, true},
		"a first user":      {"", obj{"input": "When?", "session_metadata": bob}, false},
		"the same greeting": {"", obj{"input": []any{greeting, question}, "session_metadata": bob}, false},
		"another user":      {`"user_id":"ada",`, obj{"input": "When?", "session_metadata": bob}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := chatRig{startNodes(t, 1)[0]}
			r.importChats(fmt.Sprintf(insulinChat, "chat-17", c.user, ""), importer.Options{})
			imported := r.sessionsOfPrompts()["Ich nehme Insulin"]
			c.call["session_key"] = "chat-17"
			c.call["output"] = "Noon."
			live := r.record(c.call).SessionId
			if joins := live == imported; joins != c.joins {
				t.Fatalf("the call joins the chat: %t", joins)
			}
			if _, reports := r.importChats(fmt.Sprintf(insulinChat, "chat-17", c.user, moreMessages), importer.Options{}); reports != "" {
				t.Errorf("the grown file: %s", reports)
			}
			if got := r.sessionsOfPrompts()["Und Metformin"]; got != imported {
				t.Errorf("the chat grew in session %q, want %s", got, imported)
			}
			next := obj{"session_key": "chat-17", "session_metadata": bob, "input": "Where?", "output": "Here."}
			if got := r.record(next).SessionId; !c.joins && got != live {
				t.Errorf("the next call is in session %s, want %s", got, live)
			}
		})
	}
}

func TestOnlyTheApplicationsOwnChatIsContinuedByItsKeyAlone(t *testing.T) {
	t.Parallel()
	// A writer stores something under a key, and returns its session. user may be empty.
	type writer func(r chatRig, key, user string) string
	ofSpans := func(r chatRig, key, user string, s *tracepb.Span) string {
		r.ingest(spans(withAttributes(s, obj{"session.id": key, "user.id": user})))
		return r.trace(traceID(1)).SessionId
	}
	writers := map[string]writer{
		"a call": func(r chatRig, key, user string) string {
			return r.record(obj{"session_key": key, "session_metadata": obj{"user_id": user}, "input": "When?", "output": "Noon."}).SessionId
		},
		"the span of a call": func(r chatRig, key, user string) string {
			return ofSpans(r, key, user, chatSpan(1, 2, 0, "When?", "a:Noon."))
		},
		"another span": func(r chatRig, key, user string) string { return ofSpans(r, key, user, chainSpan(1, 2, 0, "When?")) },
		"a checkpoint": func(r chatRig, key, user string) string {
			req := checkpointOf(key, "1", "When?")
			req.SessionMetadata = asUser(user)
			return r.putCheckpoints(req)
		},
	}
	for name, c := range map[string]struct {
		key, owner, user string
		options          importer.Options
		joins            bool
	}{
		"no user":         {key: "chat-17"},
		"a new user":      {key: "chat-17", user: "bob"},
		"its user":        {key: "chat-17", owner: `"user_id":"bob",`, user: "bob", joins: true},
		"own history":     {key: "chat-17", options: importer.Options{AsCalls: true}, joins: true},
		"a user signs in": {key: "chat-17", user: "bob", options: importer.Options{AsCalls: true}, joins: true},
		"a unique key":    {key: "5b1f0c1e-7a52-4d0b-9c3e-2f6a8d41e907", joins: true},
	} {
		for what, write := range writers {
			t.Run(name+"/"+what, func(t *testing.T) {
				r := chatRig{startNodes(t, 1)[0]}
				r.importChats(fmt.Sprintf(insulinChat, c.key, c.owner, ""), c.options)
				imported := r.sessionsOfPrompts()["Ich nehme Insulin"]
				live := write(r, c.key, c.user)
				if joins := live == imported; joins != c.joins {
					t.Errorf("it joins the chat: %t", joins)
				}
				next := obj{"session_key": c.key, "session_metadata": obj{"user_id": "bob"}, "input": "Where?", "output": "Here."}
				if got := r.record(next).SessionId; got != live {
					t.Errorf("the user's next call is in session %s, want %s", got, live)
				}
			})
		}
	}
}

func TestAnImportedChatWithMuchMetadataHasRoomForItsMarks(t *testing.T) {
	t.Parallel()
	var members string
	for i := range 70 {
		members += fmt.Sprintf(`"member_%d":"x",`, i)
	}
	const timed = `,{"role":"user","content":"When?"},{"role":"assistant","content":"Noon.","latency_ms":900}`
	file := strings.Replace(fmt.Sprintf(insulinChat, "chat-17", members, timed), `"Hello!"`, `"Hello!","latency_ms":100`, 1)
	r := chatRig{startNodes(t, 1)[0]}
	r.importChats(file, importer.Options{Strict: true})
	r.wantChatCounts(chatCounts{sessions: 1, prompts: 2, answers: 3})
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
