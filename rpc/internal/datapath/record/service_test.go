package record_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
)

type rig struct {
	*txntest.Graph
	t       *testing.T
	service *calls.Service
}

func start(t *testing.T) *rig {
	g := txntest.New(t)
	return &rig{Graph: g, t: t, service: &calls.Service{Graph: g}}
}

// obj is a JSON object.
type obj = map[string]any

// say returns messages in OpenAI chat form. A text is that of the user, unless it begins with "a:" or "s:".
func say(texts ...any) (messages []any) {
	for _, v := range texts {
		if text, ok := v.(string); ok {
			prefix, rest, _ := strings.Cut(text, ":")
			if role := map[string]string{"a": "assistant", "s": "system"}[prefix]; role != "" {
				v = obj{"role": role, "content": rest}
			} else {
				v = obj{"role": "user", "content": text}
			}
		}
		messages = append(messages, v)
	}
	return messages
}

func callRequest(t testing.TB, call obj) *pb.RecordCallRequest {
	t.Helper()
	req := &pb.RecordCallRequest{}
	text, err := json.Marshal(call)
	if err == nil {
		err = protojson.Unmarshal(text, req)
	}
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func (r *rig) record(call obj) *pb.RecordCallResponse {
	r.t.Helper()
	return txntest.Must(r.service.RecordCall(r.t.Context(), callRequest(r.t, call)))(r.t)
}

// turn records a call of a session whose last message is the output, and checks its context.
func (r *rig) turn(key string, messages ...any) *pb.RecordCallResponse {
	r.t.Helper()
	all := say(messages...)
	reply := r.record(obj{"session_key": key, "input": all[:len(all)-1], "output": all[len(all)-1:]})
	r.wantContext(reply.ResponseId, all[:len(all)-1]...)
	return reply
}

func (r *rig) context(id string) *pb.GetContextResponse {
	r.t.Helper()
	return txntest.Must(r.service.GetContext(r.t.Context(), &pb.GetContextRequest{ResponseId: id}))(r.t)
}

func (r *rig) contextMessages(id string) (got []any) {
	r.t.Helper()
	for _, m := range r.context(id).Messages {
		got = append(got, m.AsMap())
	}
	return got
}

func (r *rig) wantContext(id string, want ...any) {
	r.t.Helper()
	if got := r.contextMessages(id); !cmp.Equal(say(want...), got) {
		r.t.Errorf("context (-want +got):\n%.3000s", cmp.Diff(say(want...), got))
	}
}

// wantCounts checks the number of sessions, prompts, responses and tool invocations.
func (r *rig) wantCounts(want ...int) {
	r.t.Helper()
	var got []int
	for t := pb.NodeType_NODE_TYPE_SESSION; t <= pb.NodeType_NODE_TYPE_TOOL_INVOCATION; t++ {
		got = append(got, r.Count(t))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("sessions, prompts, responses and tool invocations: got %v, want %v", got, want)
	}
}

// logged counts a text in all commands.
func (r *rig) logged(text string) int {
	return strings.Count(string(slices.Concat(r.Commands...)), text)
}

func TestOnlyNewMessagesReachTheLog(t *testing.T) {
	r := start(t)
	history, sizes := say("s:the-system-prompt"), []int{}
	for i := range 40 {
		history = append(history, say(fmt.Sprintf("question-%02d", i), fmt.Sprintf("a:answer-%02d", i))...)
		r.turn("k", history...)
		sizes = append(sizes, len(r.Commands[len(r.Commands)-1]))
	}
	if r.logged("the-system-prompt") != 1 || r.logged("question-00") != 1 || r.logged("answer-00") != 1 || sizes[39] > sizes[1]+16 {
		t.Errorf("old messages are in the log again; entries have %v bytes", sizes)
	}
	entries := len(r.Commands)
	r.turn("k", history...)
	if len(r.Commands) != entries {
		t.Error("a repeated call was proposed")
	}
	r.wantCounts(1, 40, 40, 0)
}

func TestRewrittenHistoriesShareTheirMessages(t *testing.T) {
	for name, c := range map[string]struct {
		last               []any
		prompts, responses int
	}{
		"yes once more":   {say("q1", "a:r1", "yes", "a:ok", "q3", "a:r3", "yes", "a:ok", "yes", "a:new"), 5, 5},
		"trimmed":         {say("s:other", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 5, 5},
		"from a reply":    {say("a:ok", "q5", "a:new"), 5, 5},
		"first and last":  {say("q1", "a:r3", "yes", "a:ok", "q5", "a:new"), 5, 5},
		"summarized":      {say("summary", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 6, 5},
		"edited":          {say("q1", "a:r1", "no", "a:ok", "q3", "a:r3", "yes", "a:ok", "q5", "a:new"), 6, 5},
		"branched":        {say("q1", "a:r1", "no", "a:new"), 5, 5},
		"regenerated":     {say("q1", "a:r1", "yes", "a:new"), 4, 5},
		"without history": {say("yes", "a:new"), 5, 5},
	} {
		t.Run(name, func(t *testing.T) {
			r, all := start(t), say("q1", "a:r1", "yes", "a:ok", "q3", "a:r3", "yes", "a:ok")
			for n := 2; n <= len(all); n += 2 {
				r.turn("k", all[:n]...)
			}
			r.turn("k", c.last...)
			r.wantCounts(1, c.prompts, c.responses, 0)
		})
	}
}

func TestARetryUnderTheSameCallIDIsAnotherCall(t *testing.T) {
	failed := obj{"session_key": "k", "call_id": "c", "input": say("q"), "error": "rate limit"}
	retried := obj{"session_key": "k", "call_id": "c", "input": say("q"), "output": "r"}
	for _, calls := range [][]obj{{failed, retried}, {retried, failed}} {
		r := start(t)
		for _, call := range slices.Concat(calls, calls) {
			want, _ := call["error"].(string)
			if got := r.context(r.record(call).ResponseId).Error; got != want {
				t.Errorf("the error of %v is %q", call, got)
			}
		}
		r.wantCounts(1, 1, 2, 0)
	}
}

func TestAMisspelledTokenCountIsRefused(t *testing.T) {
	r := start(t)
	_, err := r.service.RecordCall(t.Context(), callRequest(t, obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "completon_tokens": 2}}))
	if !strings.Contains(fmt.Sprint(err), "completon_tokens") {
		t.Errorf("got %v", err)
	}
	r.record(obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "completion_tokens": 0, "citation_tokens": 2}})
	r.record(obj{"input": "q", "output": "r", "usage": obj{"prompt_tokens": 3, "total_tokens": 3}})
}

func TestACallWithoutAKeyJoinsNoSessionOfAnotherUser(t *testing.T) {
	r := start(t)
	call := func(user string, texts ...any) string {
		all := say(texts...)
		return r.record(obj{"session_metadata": obj{"user": user}, "input": all[:len(all)-1], "output": all[len(all)-1:]}).SessionId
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
		return r.record(obj{"session_metadata": obj{"user_id": user}, "input": "Hi", "output": "Hello."})
	}
	ada, bob := greet("ada"), greet("bob")
	if ada.SessionId == bob.SessionId {
		t.Error("two users share a session")
	}
	if greet("ada").ResponseId != ada.ResponseId || greet("bob").ResponseId != bob.ResponseId {
		t.Error("a user's repeated report was stored again")
	}
}
