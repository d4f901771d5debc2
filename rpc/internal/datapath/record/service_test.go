package record_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

type rig struct {
	*calltest.Graph
	t       *testing.T
	service *calls.Service
}

func start(t *testing.T) *rig {
	g := calltest.New(t)
	g.Calls.Cache = nil // the tests of the cache set their own
	return &rig{Graph: g, t: t, service: g.Calls}
}

// obj is a JSON object.
type obj = map[string]any

// logged counts a text in all commands.
func (r *rig) logged(text string) int {
	return strings.Count(string(slices.Concat(r.Commands...)), text)
}

func TestOnlyNewMessagesReachTheLog(t *testing.T) {
	r := start(t)
	history, sizes := calltest.Say("s:the-system-prompt"), []int{}
	for i := range 40 {
		history = append(history, calltest.Say(fmt.Sprintf("question-%02d", i), fmt.Sprintf("a:answer-%02d", i))...)
		r.Turn("k", history...)
		sizes = append(sizes, len(r.Commands[len(r.Commands)-1]))
	}
	if r.logged("the-system-prompt") != 1 || r.logged("question-00") != 1 || r.logged("answer-00") != 1 || sizes[39] > sizes[1]+16 {
		t.Errorf("old messages are in the log again; entries have %v bytes", sizes)
	}
	entries := len(r.Commands)
	r.Turn("k", history...)
	if len(r.Commands) != entries {
		t.Error("a repeated call was proposed")
	}
	r.WantCounts(1, 40, 40, 0)
}

func TestRewrittenHistoriesShareTheirMessages(t *testing.T) {
	for name, c := range map[string]struct {
		last               []any
		prompts, responses int
	}{
		"yes once more":   {calltest.Say("q1", "a:r1", "yes", "a:ok", "q3", "a:r3", "yes", "a:ok", "yes", "a:new"), 5, 5},
		"trimmed":         {calltest.Say("s:other", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 5, 5},
		"from a reply":    {calltest.Say("a:ok", "q5", "a:new"), 5, 5},
		"first and last":  {calltest.Say("q1", "a:r3", "yes", "a:ok", "q5", "a:new"), 5, 5},
		"summarized":      {calltest.Say("summary", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 6, 5},
		"edited":          {calltest.Say("q1", "a:r1", "no", "a:ok", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 6, 5},
		"branched":        {calltest.Say("q1", "a:r1", "no", "a:new"), 5, 5},
		"regenerated":     {calltest.Say("q1", "a:r1", "yes", "a:new"), 4, 5},
		"without history": {calltest.Say("yes", "a:new"), 5, 5},
	} {
		t.Run(name, func(t *testing.T) {
			r, all := start(t), calltest.Say("q1", "a:r1", "yes", "a:ok", "q3", "a:r3", "yes", "a:ok")
			for n := 2; n <= len(all); n += 2 {
				r.Turn("k", all[:n]...)
			}
			r.Turn("k", c.last...)
			r.WantCounts(1, c.prompts, c.responses, 0)
		})
	}
}

func TestARetryUnderTheSameCallIDIsAnotherCall(t *testing.T) {
	failed := obj{"session_key": "k", "call_id": "c", "input": calltest.Say("q"), "error": "rate limit"}
	retried := obj{"session_key": "k", "call_id": "c", "input": calltest.Say("q"), "output": "r"}
	for _, calls := range [][]obj{{failed, retried}, {retried, failed}} {
		r := start(t)
		for _, call := range slices.Concat(calls, calls) {
			want, _ := call["error"].(string)
			if got := r.Context(r.Record(call).ResponseId).Error; got != want {
				t.Errorf("the error of %v is %q", call, got)
			}
		}
		r.WantCounts(1, 1, 2, 0)
	}
}

func TestAMisspelledTokenCountIsRefused(t *testing.T) {
	r := start(t)
	_, err := r.service.RecordCall(t.Context(), calltest.Request(t, obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "completon_tokens": 2}}))
	if !strings.Contains(fmt.Sprint(err), "completon_tokens") {
		t.Errorf("got %v", err)
	}
	r.Record(obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "completion_tokens": 0, "citation_tokens": 2}})
	r.Record(obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "total_tokens": 3}})
}

func TestACallWithoutAKeyJoinsNoSessionOfAnotherUser(t *testing.T) {
	r := start(t)
	call := func(user string, texts ...any) string {
		all := calltest.Say(texts...)
		return r.Record(obj{"session_metadata": obj{"user": user}, "input": all[:len(all)-1], "output": all[len(all)-1:]}).SessionId
	}
	ada := call("ada", "hello", "a:Hi!")
	if bob := call("bob", "hello", "a:Hi!", "I am Bob", "a:Noted."); bob == ada {
		t.Error("Bob's call is in Ada's session")
	}
	if next := call("ada", "hello", "a:Hi!", "I am Ada", "a:Noted."); next != ada {
		t.Error("Ada's second call is not in her session")
	}
}

func TestEqualCallsOfTwoUsersAreNotARepeat(t *testing.T) {
	r := start(t)
	greet := func(user string) *pb.RecordCallResponse {
		return r.Record(obj{"session_metadata": obj{"user_id": user}, "input": "Hi", "output": "Hello."})
	}
	ada, bob := greet("ada"), greet("bob")
	if ada.SessionId == bob.SessionId {
		t.Error("two users share a session")
	}
	if greet("ada").ResponseId != ada.ResponseId || greet("bob").ResponseId != bob.ResponseId {
		t.Error("a user's repeated report was stored again")
	}
}
