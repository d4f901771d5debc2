package record_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// A sentCall is a call whose input is a request body, taken apart as the SDKs do it.
type sentCall struct {
	call, body     obj
	member, token  string
	leading, turns []any
}

func isSystem(m any) bool { return m.(obj)["role"] == "system" }

func takeApart(call obj) *sentCall {
	s := &sentCall{call: call, member: "messages"}
	s.body, _ = call["input"].(obj)
	if s.body["input"] != nil {
		s.member = "input"
	}
	s.turns, _ = s.body[s.member].([]any)
	for len(s.turns) > 0 && isSystem(s.turns[0]) {
		s.leading, s.turns = append(s.leading, s.turns[0]), s.turns[1:]
	}
	return s
}

// after returns the request that continues an earlier call, or nil if the call does not begin with that one's input.
func (s *sentCall) after(t testing.TB, earlier *sentCall) *pb.RecordCallRequest {
	n := len(earlier.turns)
	if earlier.token == "" || n == 0 || n >= len(s.turns) || isSystem(s.turns[n]) || !reflect.DeepEqual(s.turns[:n], earlier.turns) {
		return nil
	}
	system := func(s *sentCall) []any { return []any{s.leading, s.body["system"], s.body["instructions"]} }
	sameSystem, sameTools := reflect.DeepEqual(system(s), system(earlier)), reflect.DeepEqual(s.body["tools"], earlier.body["tools"])
	call, body := maps.Clone(s.call), maps.Clone(s.body)
	body[s.member] = slices.Concat(s.leading, s.turns[n:])
	if sameSystem {
		body[s.member] = s.turns[n:]
		delete(body, "system")
		delete(body, "instructions")
	}
	if sameTools {
		delete(body, "tools")
	}
	call["input"], call["continuation"] = body, obj{"token": earlier.token, "same_system": sameSystem, "same_tools": sameTools}
	return asText(t, call)
}

// send records a call, shortened if one of the earlier ones of any session allows that, and reports whether it was.
func (r *rig) send(s *sentCall, earlier []*sentCall) (reply *pb.RecordCallResponse, shortened bool) {
	r.t.Helper()
	for _, other := range slices.Backward(earlier) {
		if req := s.after(r.t, other); req != nil {
			commands := len(r.Commands)
			var err error
			reply, err = r.service.RecordCall(r.t.Context(), req)
			shortened = err == nil
			if err != nil && (!txn.HasReason(err, "CONTINUATION_UNKNOWN") || len(r.Commands) > commands) {
				r.t.Fatalf("%v, after %d commands", err, len(r.Commands)-commands)
			}
			break
		}
	}
	if !shortened {
		reply = txntest.Must(r.service.RecordCall(r.t.Context(), asText(r.t, s.call)))(r.t)
	}
	s.token = reply.ContinuationToken
	return reply, shortened
}

func TestAShortenedCallStoresWhatTheWholeOneDoes(t *testing.T) {
	const seeds = 4
	count := 0
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			var writes, contexts [2][]string
			for shorten := range 2 {
				r, earlier := start(t), []*sentCall{}
				r.service.Cache = []*request.Cache{request.NewCache(1 << 20), request.NewCache(8 << 10), nil}[seed%3]
				for i, call := range traffic(seed) {
					s := takeApart(call)
					// The replies to the latest calls are sometimes still in flight.
					reply, shortened := r.send(s, earlier[:shorten*max(0, len(earlier)-i%5/4*3)])
					if shortened {
						count++
					}
					seen := r.Context(reply.ResponseId)
					seen.NodeIds, seen.SessionId, seen.ResponseId = nil, "", ""
					earlier, contexts[shorten] = append(earlier, s), append(contexts[shorten], string(graph.Encode(seen)))
				}
				writes[shorten] = r.Writes(func(*pb.Node) {})
			}
			if diff := gocmp.Diff(writes[0], writes[1]); diff != "" || !slices.Equal(contexts[0], contexts[1]) {
				t.Errorf("the graphs differ (-whole +shortened):\n%.3000s", diff)
			}
		})
	}
	if count < 3*seeds {
		t.Errorf("only %d calls were shortened", count)
	}
	t.Log(count)
}

func TestAShortenedCallReadsWhatIsNewInIt(t *testing.T) {
	var allocations []float64
	for _, messages := range []int{10, 1000} {
		r := start(t)
		r.service.Cache = request.NewCache(1 << 20)
		var calls []*sentCall
		for i := range 7 {
			calls = append(calls, takeApart(agentCall(messages+2*i)))
		}
		r.send(calls[0], nil)
		var requests []*pb.RecordCallRequest
		for i, s := range calls[1:] {
			s.token = "not known yet"
			requests = append(requests, s.after(t, calls[i]))
		}
		token := calls[0].token
		allocations = append(allocations, testing.AllocsPerRun(len(requests)-1, func() {
			requests[0].Continuation.Token = token
			token, requests = txntest.Must(r.service.RecordCall(t.Context(), requests[0]))(t).ContinuationToken, requests[1:]
		}))
	}
	if allocations[1] > 1.2*allocations[0] {
		t.Errorf("%.0f allocations at 10 and at 1,000 messages", allocations)
	}
}

func TestAContinuationIsCheckedAndRetried(t *testing.T) {
	r := start(t)
	token := r.Turn("k", "s:S", "q", "a:r").ContinuationToken
	continued := func(change obj) *pb.RecordCallRequest {
		call, next := obj{"session_key": "k", "output": "r2"}, obj{"token": token, "input": calltest.Say("a:r", "q2"), "same_system": true}
		for key, value := range change {
			next[key] = value
		}
		call["continuation"] = next
		return calltest.Request(t, call)
	}
	for detail, changes := range map[string][]obj{
		"CONTINUATION_UNKNOWN": {
			{"token": ""}, {"token": token + "0"}, {"token": txn.NewID() + token[36:]}, {"same_tools": true},
			{"input": obj{"role": "tool", "content": "late"}},
		},
		"continuation.input":       {{"input": nil}, {"input": calltest.Say("s:S")}},
		"continuation.same_system": {{"input": calltest.Say("s:S", "q2")}},
	} {
		for _, change := range changes {
			_, err := r.service.RecordCall(t.Context(), continued(change))
			r.WantRefusal(err, map[bool]graph.Kind{true: graph.Precondition, false: graph.Invalid}[detail == "CONTINUATION_UNKNOWN"], detail)
		}
	}
	r.WantCounts(1, 1, 1, 0)
	for _, key := range []string{"a", "a", "b"} {
		r.WantContext(txntest.Must(r.service.RecordCall(r.Keyed(key), continued(nil)))(t).ResponseId, "s:S", "q", "a:r", "q2")
	}
	r.WantCounts(1, 2, 2, 0)
}
