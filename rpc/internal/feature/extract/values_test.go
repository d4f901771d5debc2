package extract

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

const state = `{"note": "Is pregnant", "seat": "aisle"}`

// forgetsWord answers every call with a request to forget the first memory that has a word, or none.
func forgetsWord(word string) func(modelRequest) (int, string) {
	return func(r modelRequest) (int, string) {
		return http.StatusOK, answerOf([]obj{{"quote": askToForget, "memory_id": shownID(r, word)}})
	}
}

func (h *harness) putState(value string) *pb.Memory {
	h.t.Helper()
	h.Now = h.Now.Add(time.Second)
	return h.put(&pb.PutMemoryRequest{Key: "state", Json: value, User: "ada"})
}

// wantGiven checks whether each read that feeds a model has a memory. The application's own reads must always have it.
func (h *harness) wantGiven(m *pb.Memory, want bool) {
	h.t.Helper()
	ctx := h.t.Context()
	isIn := func(req *pb.RecallRequest) bool {
		items := txntest.Must(h.memories.Recall(ctx, req))(h.t).Items
		return slices.ContainsFunc(items, func(item *pb.RecalledItem) bool { return item.Id == m.Id })
	}
	checked := txntest.Must(h.memories.CheckRecall(ctx, &pb.CheckRecallRequest{User: "ada", NodeIds: []string{m.Id}}))(h.t)
	found := txntest.Must(h.memories.Search.Search(ctx, &pb.SearchRequest{Q: "aisle", Types: []pb.NodeType{stored.MemoryType}}))(h.t)
	for read, got := range map[string]bool{
		"recall":  isIn(&pb.RecallRequest{Q: "aisle", User: "ada", MinRelevance: new(0.0)}),
		"profile": isIn(&pb.RecallRequest{Q: "Suggest a drink", User: "ada", Profile: true}),
		"check":   checked.Restrictions[m.Id] == nil,
		"search":  len(found.Hits) > 0,
	} {
		if got != want {
			h.t.Errorf("%s has %s: %t, want %t", read, graph.MemoryValue(m), got, want)
		}
	}
	byKey := txntest.Must(h.memories.Get(ctx, &pb.MemoryRef{Namespace: m.Namespace, Key: m.Key}))(h.t)
	listed := txntest.Must(h.memories.List(ctx, &pb.ListMemoriesRequest{Namespace: m.Namespace, Q: "aisle"}))(h.t)
	if byKey.Json != m.Json || byKey.Version != m.Version || len(listed.Memories) != 1 {
		h.t.Errorf("the application reads %v and lists %v, want %v", byKey, listed, m)
	}
}

func TestAJSONMemoryIsWithheldUntilAPutRemovesWhatWasForgotten(t *testing.T) {
	notes := strings.Repeat("Likes long walks by the river. ", 8)
	// Each value gets the member "seat" too. The puts of kept still have the fact.
	for name, c := range map[string]struct {
		first, word string
		kept        []string
		removed     string
	}{
		"a string": {`"note": "Is pregnant"`, "pregnant", []string{
			`"note": "Is pregnant"`, `"all": [{"text": "She is pregnant, week 12"}]`, `"all": ["She is pregnant, week 13"]`, `"is_pregnant": true`,
		}, `"note": "Is vegan"`},
		"a flag":         {`"pregnant": true, "vegan": true`, "pregnant", []string{`"health": {"pregnant": true}`}, `"vegan": true`},
		"a short string": {`"pregnant": "yes", "vegan": "yes"`, "pregnant", []string{`"pregnant": "Yes"`}, `"vegan": "yes"`},
		"Chinese":        {`"notes": ["怀孕了", "吃素"]`, "怀孕", []string{`"notes": ["\u6000\u5b55\u4e86。"]`}, `"notes": ["吃素"]`},
		"a long string": {`"notes": "` + notes + `Is pregnant since last May. ` + notes + `"`, "pregnant",
			[]string{`"notes": "Rows. Is pregnant since last May."`}, `"notes": "` + notes + `"`},
	} {
		t.Run(name, func(t *testing.T) {
			h := startWithForget(t)
			put := func(members string) *pb.Memory { return h.putState(`{` + members + `, "seat": "aisle"}`) }
			h.wantGiven(put(c.first), true)
			h.chat("chat", nil, askToForget)
			m := put(c.first) // an application may save its state after every message
			h.model.Script(forgetsWord(c.word))
			if reply := h.extract(); !slices.Equal(reply.ForgottenIds, []string{m.Id}) {
				t.Fatalf("got %v", reply)
			}
			h.wantGiven(m, false)
			for _, members := range c.kept {
				h.wantGiven(put(members), false)
			}
			h.wantGiven(put(c.removed), true)
			h.wantGiven(put(c.first), true) // the user has stated it again
		})
	}
}

func TestASuccessorKeepsTheForgottenStringsThatItHas(t *testing.T) {
	h := startWithForget(t)
	m := h.putState(state)
	h.chat("chat", nil, askToForget)
	h.model.Script(forgetsWord("pregnant"))
	h.extract()
	m = h.put(&pb.PutMemoryRequest{Text: "Is pregnant and likes the aisle", Supersedes: m.Id, User: "ada"})
	h.wantGiven(m, false)
	h.wantGiven(h.put(&pb.PutMemoryRequest{Text: "Likes the aisle", Supersedes: m.Id}), true)
}

func TestTheModelSeesJSONValuesOnlyForARequestToForget(t *testing.T) {
	h := startWithForget(t)
	m := h.putState(state)
	h.put(&pb.PutMemoryRequest{Json: `{"note": "Eve rows"}`, User: "eve"})
	h.chat("chat", nil, "I row")
	h.extract()
	h.chat("chat", nil, askToForget+". I sit by the window now")
	h.model.Script(func(r modelRequest) (int, string) {
		window := testFact{Text: "Sits by the window", Quote: "I sit by the window now", Supersedes: shownID(r, "aisle")}
		return http.StatusOK, answerOf([]obj{{"quote": askToForget, "memory_id": shownID(r, "pregnant")}}, window)
	})
	h.dryRun("chat")
	h.wantGiven(m, true)
	reply := h.extract() // uses the recorded answer
	h.chat("chat", nil, askToForget+", really")
	h.extract()
	var seen []string
	for _, r := range h.model.Requests() {
		seen = append(seen, fmt.Sprint(shownID(r, "state.note: Is pregnant") != nil, shownID(r, "aisle") != nil, shownID(r, "Eve") != nil))
	}
	const none = "false false false"
	if want := []string{none, none, "true true false", none, "false true false"}; !slices.Equal(seen, want) {
		t.Errorf("the calls had %q, want %q", seen, want)
	}
	if len(reply.Memories) != 1 || reply.Memories[0].Supersedes != "" || strings.Contains(h.textsOf(reply.SessionId), "aisle") {
		t.Errorf("got %v, and the session has %s", reply, h.textsOf(reply.SessionId))
	}
	h.wantGiven(m, false)
}

func TestACrashAfterAnyCommandSkipsNoJSONMemory(t *testing.T) {
	for commands := range 5 { // claim and record, twice
		t.Run(fmt.Sprint(commands), func(t *testing.T) {
			h := startWithForget(t)
			m := h.putState(state)
			h.chat("chat", nil, askToForget)
			h.model.Script(forgetsWord("pregnant"))
			log := h.Log
			h.Log = &crashingLog{log, commands}
			_, _ = h.sweep(h.job()) // it fails
			h.Log = log
			txntest.Must(h.sweep(h.job()))(t)
			h.wantGiven(m, false)
		})
	}
}

func TestAValueThatTheEndpointRefusesCostsNoRequest(t *testing.T) {
	h := startWithForget(t)
	h.putState(state)
	text := h.put(&pb.PutMemoryRequest{Text: pregnant.Text, User: "ada"})
	h.chat("chat", nil, askToForget)
	h.model.Script(func(r modelRequest) (int, string) {
		if shownID(r, "aisle") != nil {
			return http.StatusBadRequest, "flagged"
		}
		return forgetsWord("pregnant")(r)
	})
	for range maxFailures - 1 {
		h.wantFailure(graph.Precondition, reasonFailed)
	}
	if reply := h.extract(); !slices.Equal(reply.ForgottenIds, []string{text.Id}) || !hasWarning(reply, "reaches no JSON value") {
		t.Errorf("got %v", reply)
	}
}

func TestTheAnswerAboutValuesCannotDropARequest(t *testing.T) {
	h := startWithForget(t)
	h.putState(`{"seat": "aisle"}`)
	text := h.put(&pb.PutMemoryRequest{Text: pregnant.Text, User: "ada"})
	h.chat("chat", nil, askToForget)
	h.model.Script(func(r modelRequest) (int, string) {
		if shownID(r, "aisle") != nil {
			return http.StatusOK, answerOf(nil)
		}
		return forgetsWord("pregnant")(r)
	})
	if reply := h.extract(); !slices.Equal(reply.ForgottenIds, []string{text.Id}) {
		t.Errorf("got %v", reply)
	}
}

func TestAnAnswerThatWasGivenAForgottenStringStaysWithheld(t *testing.T) {
	h := startWithForget(t)
	m := h.putState(state)
	answer := h.record(obj{"session_key": "bar", "input": "Suggest a drink", "output": "No alcohol while you are expecting", "memory_ids": []string{m.Id}})
	h.chat("chat", nil, askToForget)
	h.model.Script(forgetsWord("pregnant"))
	h.extract()
	isWithheld := func(id string) bool {
		checked := txntest.Must(h.memories.CheckRecall(t.Context(), &pb.CheckRecallRequest{User: "ada", NodeIds: []string{id}}))(t)
		return checked.Restrictions[id].GetReason() == "withheld"
	}
	before := isWithheld(answer.ResponseId)
	h.putState(`{"seat": "aisle"}`)
	h.Now = h.Now.Add(time.Second)
	later := h.record(obj{"session_key": "trip", "input": "Book a flight", "output": "You have an aisle seat", "memory_ids": []string{m.Id}})
	if !before || !isWithheld(answer.ResponseId) || isWithheld(later.ResponseId) {
		t.Errorf("the answer is withheld before the put: %t, and after it: %t; a later one: %t", before, isWithheld(answer.ResponseId), isWithheld(later.ResponseId))
	}
}
