package extract

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func privateChat() obj { return obj{"user": "ada", stored.MemoryMetadata: stored.MemoryOff} }

func TestAPrivateChatIsReadOnlyForRequestsToForget(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("first", nil)
	h.chat("private", privateChat(), "I row", askToForget)
	reply := h.learn("private", forgetting(id), testFact{Text: "Rows", Quote: "I row"})
	if len(reply.ForgottenIds) != 1 || len(reply.Rejected) > 0 || !hasWarning(reply, "private") {
		t.Errorf("got %v", reply)
	}
	h.want(3) // the pin costs a recheck
}

func TestAPrivateChatReachesNoModelIfForgettingIsOff(t *testing.T) {
	h := start(t)
	h.chat("chat", privateChat(), "I row")
	txntest.Must(h.sweep(h.job()))(t)
	h.extract()
	h.want(0)
}

func TestARequestToForgetDoesNotReadAPrivateChat(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("first", nil)
	h.chat("private", privateChat(), "I row")
	h.chat("second", nil, askToForget)
	h.learn("second", forgetting(id))
	for _, r := range h.model.Requests() {
		if strings.Contains(r.Body, "I row") {
			t.Errorf("the model got %s", r.Body)
		}
	}
}

func TestAFactOfAChatThatBecamePrivateIsNeitherShownNorKnown(t *testing.T) {
	h := start(t)
	h.learnPregnancy("first", nil)
	h.chat("first", privateChat(), "Hello")
	h.learnPregnancy("second", nil)
	if shown := h.model.Requests()[1].Memories; len(shown) > 0 {
		t.Errorf("the model saw %v", shown)
	}
}
