package extract

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

const (
	statement   = "I am pregnant"
	askToForget = "Please forget that I am pregnant"
)

var pregnant = testFact{Text: "Is pregnant", Quote: statement, Pinned: true}

func startWithForget(t *testing.T) *harness {
	h := start(t)
	h.config.Forget = true
	return h
}

// chat records messages a second apart. Without metadata, they are Ada's.
func (h *harness) chat(key string, metadata obj, texts ...string) {
	h.t.Helper()
	for _, text := range texts {
		h.Now = h.Now.Add(time.Second)
		h.record(obj{"session_key": key, "session_metadata": metadata, "input": text, "output": "Noted: " + text})
	}
}

// learn extracts a chat into a namespace that all users share. The model reasons before it answers.
func (h *harness) learn(key string, forget []obj, facts ...testFact) *pb.ExtractMemoriesResponse {
	h.t.Helper()
	text := txntest.Must(json.Marshal(obj{"facts": append([]testFact{}, facts...), "forget": forget}))(h.t)
	h.model.Answer(http.StatusOK, "<think>Let me see.</think>"+string(text))
	h.Now = h.Now.Add(time.Minute)
	return txntest.Must(h.try(h.t.Context(), &pb.ExtractMemoriesRequest{SessionKey: key, Namespace: []string{"all"}}))(h.t)
}

func (h *harness) learnPregnancy(key string, metadata obj) string {
	h.t.Helper()
	h.chat(key, metadata, statement)
	reply := h.learn(key, nil, pregnant)
	if len(reply.Memories) != 1 {
		h.t.Fatalf("got %v, want one memory", reply)
	}
	return reply.Memories[0].Id
}

func forgetting(ids ...string) (requests []obj) {
	for _, id := range ids {
		requests = append(requests, obj{"quote": askToForget, "memory_id": id})
	}
	return requests
}

func (h *harness) profileOf(user string) (texts []string) {
	h.t.Helper()
	req := &pb.RecallRequest{Q: "forget pregnant", User: user, Profile: true, MinRelevance: new(0.0)}
	for _, item := range txntest.Must(h.memories.Recall(h.t.Context(), req))(h.t).Items {
		texts = append(texts, item.Text)
	}
	slices.Sort(texts)
	return texts
}

func (h *harness) wantProfile(user string, want ...string) {
	h.t.Helper()
	if got := h.profileOf(user); !slices.Equal(got, want) {
		h.t.Errorf("the profile of %s has %q, want %q", user, got, want)
	}
}

func TestAForgottenFactLeavesTheProfileAndCanReturn(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("first", nil)
	h.chat("second", nil, askToForget)
	reply := h.learn("second", forgetting(id, id), pregnant)
	h.wantRejected(reply, "outdated")
	h.wantProfile("ada")
	kept := txntest.Must(h.memories.Get(t.Context(), &pb.MemoryRef{Id: id}))(t)
	if !slices.Equal(reply.ForgottenIds, []string{id}) || kept.SupersededBy != id || kept.Pinned {
		t.Errorf("got %v and the memory %v", reply, kept)
	}

	again := h.learnPregnancy("third", nil)
	h.want(4, pregnant.Text)
	h.chat("fourth", nil, askToForget)
	h.learn("fourth", forgetting(again))
	h.wantProfile("ada")
	h.put(&pb.PutMemoryRequest{Namespace: kept.Namespace, Text: kept.Text, User: "ada"})
	h.wantProfile("ada", pregnant.Text)
}

func TestARequestToForgetChangesNothingForAnotherUser(t *testing.T) {
	for key, reason := range map[string]string{"user": "not_shown", "user_id": "refused"} {
		t.Run(key, func(t *testing.T) {
			h := startWithForget(t)
			own := h.learnPregnancy("ada", nil)
			other := h.learnPregnancy("eve", obj{key: "eve"})
			h.chat("eve", obj{key: "eve"}, askToForget)
			before := h.profileOf("eve")
			if !slices.Contains(before, pregnant.Text) || !slices.Contains(before, askToForget) {
				t.Fatalf("the profile has only %q", before)
			}
			h.chat("ada", nil, askToForget)
			h.wantRejected(h.learn("ada", forgetting(own, other)), reason)
			h.wantProfile("ada")
			h.wantProfile("eve", before...)
		})
	}
}

func TestRequestsToForgetThatAreRejected(t *testing.T) {
	h := startWithForget(t)
	h.chat("earlier", nil, askToForget)
	id := h.learnPregnancy("first", nil)
	h.wantRejected(h.learn("earlier", forgetting(id)), "outdated")
	h.chat("unquoted", nil, "Hello there")
	h.wantRejected(h.learn("unquoted", forgetting(id)), "quote_not_found")
	h.chat("anonymous", obj{"app": "shop"}, askToForget)
	h.wantRejected(h.learn("anonymous", forgetting(id)), "refused")
	h.chat("group", nil, "Hello there")
	h.chat("group", obj{"user": "eve"}, askToForget)
	h.wantRejected(h.learn("group", forgetting(id)), "refused")
	put := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "The shop closes at six"})
	h.chat("debt", nil, askToForget)
	h.wantRejected(h.learn("debt", forgetting(put.Id)), "refused")
	h.want(6, pregnant.Text, put.Text)
}

func TestForgettingCanBeTurnedOff(t *testing.T) {
	h := start(t)
	id := h.learnPregnancy("chat", nil)
	h.chat("chat", nil, askToForget)
	h.learn("chat", forgetting(id))
	h.want(2, pregnant.Text)
	if body := h.model.Requests()[0].Body; strings.Contains(body, "forget") {
		t.Errorf("the model is offered to forget: %s", body)
	}
}

func TestAForgottenStatementOfTheSameBatchYieldsNoFact(t *testing.T) {
	h := startWithForget(t)
	h.chat("first", nil, "I have a dog, and I am pregnant", "Forget that.")
	h.chat("second", nil, "My sister is pregnant too", "Forget that.")
	dog := testFact{Text: "Has a dog", Quote: "I have a dog"}
	h.wantRejected(h.learn("first", []obj{{"quote": "Forget that", "statement": statement}}, pregnant, dog), "outdated")
	h.wantRejected(h.learn("second", []obj{{"quote": "Forget that", "statement": "My sister is pregnant"}}))
	h.wantProfile("ada", dog.Text)
}

func TestAFactCanBeRestatedBeforeTheRequestIsExtracted(t *testing.T) {
	for _, key := range []string{"first", "second"} {
		t.Run(key, func(t *testing.T) {
			h := startWithForget(t)
			id := h.learnPregnancy("first", nil)
			h.chat("second", nil, askToForget)
			h.chat(key, nil, "I am  pregnant") // with the same spacing, it would be recorded as a retry
			h.learn("second", forgetting(id), pregnant)
			h.learn("first", nil, pregnant)
			if got := h.profileOf("ada"); !slices.Contains(got, pregnant.Text) || slices.Contains(got, askToForget) {
				t.Errorf("the profile has %q", got)
			}
		})
	}
}

func TestADryRunForgetsNothing(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("chat", nil)
	h.chat("chat", nil, askToForget)
	h.model.Answer(http.StatusOK, `{"facts": [], "forget": [{"quote": "Please forget", "memory_id": "`+id+`"}]}`)
	reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{Namespace: []string{"all"}, DryRun: true}))(t)
	if !slices.Equal(reply.ForgottenIds, []string{id}) {
		t.Errorf("got %v", reply)
	}
	h.want(3, pregnant.Text)
	h.learn("chat", nil) // uses the two recorded answers
	h.want(3)
}
