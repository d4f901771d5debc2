package extract

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func privateChat() obj { return obj{"user": "ada", stored.MemoryMetadata: stored.MemoryOff} }

func TestAPrivateChatReachesNoModel(t *testing.T) {
	h := startWithForget(t)
	h.chat("chat", privateChat(), "I row", askToForget)
	txntest.Must(h.sweep(h.job()))(t)
	if reply := h.extract(); !hasWarning(reply, "private") {
		t.Errorf("got %v", reply)
	}
	h.want(0)
}

func TestARequestToForgetIsNotSentAgainOnceItsChatIsPrivate(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("first", nil)
	before := h.Now
	h.chat("second", nil, askToForget)
	h.learn("second", forgetting(id))
	h.chat("second", privateChat(), "Hello")
	h.record(obj{"session_key": "older", "input": "I row", "output": "Noted.", "start_time": before})
	reply := h.learn("older", nil)
	requests := h.model.Requests()
	if last := requests[len(requests)-1].Body; strings.Contains(last, askToForget) || !hasWarning(reply, "private") {
		t.Errorf("the model got %s, and the reply is %v", last, reply)
	}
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
