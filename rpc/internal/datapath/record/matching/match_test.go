package matching

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// turnsOf returns a message for each word. Its first letter is its kind: a user's message (u), an answer (a), a call of
// a tool with an id (c) or a tool's result (t).
func turnsOf(conversation string) (turns []*request.Message) {
	roles := map[byte]message.Role{'u': message.User, 'a': message.Assistant, 'c': message.Assistant, 't': message.Tool}
	for word := range strings.FieldsSeq(conversation) {
		digest := sha256.Sum256([]byte(word))
		turn := &request.Message{Message: message.Message{Role: roles[word[0]]}, Digest: digest[:graph.LookupKeyBytes]}
		if word[0] == 'c' {
			turn.ToolCalls = []message.ToolCall{{ID: word, Name: "search"}}
		}
		turns = append(turns, turn)
	}
	return turns
}

// treeWith returns a new session with these conversations. The id of an entry is its path, such as /u1/a1.
func treeWith(conversations ...string) Tree {
	session := &txn.Session{}
	session.ID = "session"
	draft := txn.NewDraft(nil, &txn.Snapshot{})
	for _, conversation := range conversations {
		words := strings.Fields(conversation)
		parentID := ""
		for i, turn := range turnsOf(conversation) {
			n := txn.NewNode(session.ID, stored.EntryType)
			n.Id = parentID + "/" + words[i]
			n.Recording.Entry = &pb.ContextEntry{Digest: turn.Digest, ParentId: parentID}
			draft.Remember(n)
			parentID = n.Id
		}
	}
	return TreeOf(draft, session)
}

func TestTheRulesOfMatching(t *testing.T) {
	for _, test := range []struct {
		rule string
		// session has conversations with commas between them. The turns of input before from are already handled.
		session, input string
		from           int
		parentID       string
		used           string
		// want is the last entry of the run, and length its length.
		want   string
		length int
	}{
		{rule: "a new conversation matches nothing",
			session: "u1 a1", input: "u2"},
		{rule: "a resent history matches up to the new turn",
			session: "u1 a1", input: "u1 a1 u2", want: "/u1/a1", length: 2},
		{rule: "an edited turn ends the run",
			session: "u1 a1 u2 a2", input: "u1 a1 u3 a2", want: "/u1/a1", length: 2},
		{rule: "an input follows its own branch",
			session: "u1 a1 u2, u1 a2 u2", input: "u1 a1 u2", want: "/u1/a1/u2", length: 3},
		{rule: "a run continues after its parent",
			session: "u1 a1 u2 a2", input: "u1 a1 u2 a2", from: 2, parentID: "/u1/a1", want: "/u1/a1/u2/a2", length: 2},

		{rule: "a history without its oldest turns is found in the middle",
			session: "u1 a1 u2 a2", input: "u2 a2 u3", want: "/u1/a1/u2/a2", length: 2},
		{rule: "a longer run elsewhere beats the one after the parent",
			session: "u1 a1 u1 a2", input: "u1 a2 u3", want: "/u1/a1/u1/a2", length: 2},
		{rule: "the run after the parent beats an equally long one",
			session: "u1 a1 u1 a1", input: "u1 a1 u2", want: "/u1/a1", length: 2},
		{rule: "of equally long runs elsewhere, the latest wins",
			session: "u1 a1 u3 a3, u2 a2 u3 a3", input: "u3 a3 u4", want: "/u2/a2/u3/a3", length: 2},

		{rule: "a repeated question is a new message",
			session: "u1 a1 u2 a2", input: "u2"},
		{rule: "a repeated question with another answer is a new message",
			session: "u1 a1 u2 a2", input: "u2 a3 u3"},
		{rule: "an equal answer to another question is a new message",
			session: "u1 a1", input: "u2 a1 u3", from: 1, parentID: "/u2"},
		{rule: "an answer that begins the input is found",
			session: "u1 a1", input: "a1 u2", want: "/u1/a1", length: 1},
		{rule: "a tool call with an id is found after another question",
			session: "u1 c1", input: "u2 c1 t1", from: 1, parentID: "/u2", want: "/u1/c1", length: 1},
		{rule: "an answer is found after a shortened tool result",
			session: "u1 c1 t1 a1", input: "u1 c1 t2 a1 u2", from: 3, parentID: "/u1/c1/t2", want: "/u1/c1/t1/a1", length: 1},
		{rule: "an exchange that an input has twice is new the second time",
			session: "u1 a1", input: "u1 a1 u1 a1", from: 2, parentID: "/u1/a1", used: "/u1 /u1/a1"},
	} {
		m := treeWith(strings.Split(test.session, ",")...).NewMatcher(turnsOf(test.input))
		for id := range strings.FieldsSeq(test.used) {
			m.Used[id] = true
		}
		run := m.LongestRun(test.from, test.parentID)
		last := ""
		if len(run) > 0 {
			last = run[len(run)-1].Id
		}
		if last != test.want || len(run) != test.length {
			t.Errorf("%s: %d entries up to %q, want %d up to %q", test.rule, len(run), last, test.length, test.want)
		}
	}
}

func TestWhichToolCallAResultAnswers(t *testing.T) {
	type calls = []message.ToolCall
	for _, test := range []struct {
		rule   string
		calls  calls
		result message.Message
		want   int
	}{
		{"the id decides before the name",
			calls{{Name: "a"}, {ID: "2", Name: "b"}}, message.Message{ToolCallID: "2", Name: "a"}, 1},
		{"an unknown id answers no call that has one",
			calls{{ID: "1", Name: "a"}}, message.Message{ToolCallID: "2", Name: "a"}, -1},
		{"without an id, the name decides",
			calls{{ID: "1", Name: "a"}, {ID: "2", Name: "b"}}, message.Message{Name: "b"}, 1},
		{"without either, the first open call is answered",
			calls{{ID: "1"}, {ID: "2", Name: "b"}, {ID: "3", Name: "c"}}, message.Message{}, 1},
		{"an answered call takes no second result",
			calls{{ID: "1"}}, message.Message{ToolCallID: "1"}, -1},
	} {
		at := Cursor{Calls: test.calls}
		got := at.Answer(test.result)
		if got != test.want {
			t.Errorf("%s: call %d, want %d", test.rule, got, test.want)
		}
		if got >= 0 && at.Calls[got].Name != "" {
			t.Errorf("%s: the call is still open", test.rule)
		}
	}
}
