package extract

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// obeysRequests answers like a model without mistakes, except that it also lists the fact that it is asked to forget.
func obeysRequests(r modelRequest) (int, string) {
	facts := []testFact{}
	var requests []obj
	var said any
	for _, m := range r.Messages {
		switch {
		case strings.Contains(m.Text, askToForget):
			requests = append(requests, obj{"quote": askToForget, "memory_id": shownID(r, "pregnant"), "statement": said})
		case strings.Contains(m.Text, statement):
			said = statement
			facts = append(facts, pregnant)
		}
		for _, animal := range []string{"dog", "cat"} {
			if strings.Contains(m.Text, animal) {
				facts = append(facts, testFact{Text: "Has a " + animal, Quote: "I have a " + animal})
			}
		}
	}
	text, _ := json.Marshal(obj{"facts": facts, "forget": requests}) // strings always encode
	return http.StatusOK, string(text)
}

func startObeying(t *testing.T) *harness {
	h := startWithForget(t)
	h.model.Script(obeysRequests)
	return h
}

// extractChat returns once the user's other chats are done too.
func (h *harness) extractChat(key string) *pb.ExtractMemoriesResponse {
	h.t.Helper()
	h.Now = h.Now.Add(time.Minute)
	x := h.node()
	defer x.Close()
	return txntest.Must(x.Extract(h.t.Context(), &pb.ExtractMemoriesRequest{SessionKey: key}))(h.t)
}

// textsOf returns the texts that a session stores.
func (h *harness) textsOf(sessionID string) string {
	st := txntest.Must(h.BeginRead(h.t.Context()))(h.t)
	defer st.Close()
	session := txntest.Must(stored.Decode(st.Graph.NodeByID(sessionID)))(h.t)
	var all strings.Builder
	for _, kind := range []pb.NodeType{stored.PromptType, stored.ResponseType, stored.MessageType} {
		for n, err := range stored.Walk(st.Graph, graph.Walk{Session: session.Record.Position, Type: kind}) {
			all.WriteString(txntest.Must(n, err)(h.t).GetPrompt().GetContent() + n.GetResponse().GetContent() + n.GetRecording().GetText())
		}
	}
	return all.String()
}

func (h *harness) wantPregnancy(user string, isKnown bool) {
	h.t.Helper()
	req := recentOf(user)
	req.Q = "Am I pregnant?"
	if text := h.recallRecent(req).Text; strings.Contains(text, "pregnant") != isKnown {
		h.t.Errorf("the profile of %s is %q, want the pregnancy: %t", user, text, isKnown)
	}
}

func TestARequestReachesAnOlderStatementInAChatThatIsNotIdle(t *testing.T) {
	for _, by := range []string{"job", "request"} {
		t.Run(by, func(t *testing.T) {
			h := startObeying(t)
			first := h.record(obj{"session_key": "first", "input": "I have a dog, and " + statement, "output": "ok"})
			h.chat("eve", obj{"user": "eve"}, statement)
			h.chat("without a rule", obj{"user_id": "ada"}, "Hello")
			h.chat("second", nil, askToForget+". I have a cat")
			h.Now = h.Now.Add(h.config.Idle)
			h.chat("first", nil, "Tell me a joke")
			h.chat("eve", obj{"user": "eve"}, "Tell me a joke")
			h.chat("newer", nil, "Good evening")
			if by == "job" {
				txntest.Must(h.job().Sweep(t.Context()))(t)
			} else {
				h.extractChat("second")
			}
			h.want(3, "Has a dog", "Has a cat") // the answer about the first chat contradicts itself
			h.wantPregnancy("ada", false)
			h.wantPregnancy("eve", true)
			if texts := h.textsOf(first.SessionId); strings.Contains(texts, askToForget) || strings.Contains(texts, "a cat") {
				t.Errorf("the first session has words of the second: %s", texts)
			}
			txntest.Must(h.sweep(h.job()))(t)
			h.want(5, "Has a dog", "Has a cat", pregnant.Text)
			h.wantPregnancy("ada", false)
		})
	}
}

func TestOtherChatsAreNotReadWithoutARequest(t *testing.T) {
	h := startObeying(t)
	h.chat("first", nil, statement)
	h.chat("second", nil, "I have a cat")
	h.extractChat("second")
	h.want(1, "Has a cat")
}

func TestAHeldOrFailingChatGetsTheRequestLater(t *testing.T) {
	for _, obstacle := range []string{"hold", "failure", "hang"} {
		t.Run(obstacle, func(t *testing.T) {
			h := startObeying(t)
			h.chat("known", nil, statement+".")
			id := h.extractChat("known").Memories[0].Id
			first := h.record(obj{"session_key": "first", "input": "I have a dog, and " + statement, "output": "ok"})
			h.chat("second", nil, askToForget)
			replied := make(chan struct{})
			h.model.Script(func(r modelRequest) (int, string) {
				if !strings.Contains(r.Body, "a dog") {
					return obeysRequests(r)
				}
				if obstacle == "hang" {
					<-replied
				}
				return http.StatusInternalServerError, "cannot read it"
			})
			if obstacle == "hold" {
				h.propose(&logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: first.SessionId, Reason: "case"}}})
			}
			x := h.node()
			reply, err := x.Extract(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: "second"})
			close(replied)
			x.Close()
			if err != nil || !slices.Equal(reply.ForgottenIds, []string{id}) || !hasWarning(reply, "the request to forget") {
				t.Fatalf("got %v and %v", reply, err)
			}
			if obstacle == "hold" {
				h.propose(&logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: first.SessionId}}})
			}
			h.model.Script(obeysRequests)
			txntest.Must(h.sweep(h.job()))(t)
			h.want(len(h.model.Requests()), "Has a dog")
			h.wantPregnancy("ada", false)
		})
	}
}

func TestAStatementAfterTheRequestStandsInAnyChat(t *testing.T) {
	for _, isExtracted := range []bool{false, true} {
		for _, chat := range []string{"first", "third"} {
			t.Run(chat, func(t *testing.T) {
				h := startObeying(t)
				h.chat("first", nil, statement)
				if isExtracted {
					h.extractChat("first")
				}
				h.chat("second", nil, askToForget)
				h.chat(chat, nil, statement+" ") // without the space, it would be recorded as a retry
				h.extractChat("second")
				txntest.Must(h.sweep(h.job()))(t)
				h.want(len(h.model.Requests()), pregnant.Text)
			})
		}
	}
}

func TestAStatementAfterTheRequestStandsIfItsChatIsExtractedFirst(t *testing.T) {
	h := startObeying(t)
	h.chat("first", nil, statement)
	id := h.extractChat("first").Memories[0].Id
	h.chat("second", nil, askToForget)
	h.chat("third", nil, "I have a cat", "Yes, "+statement+", keep it")
	h.wantRejected(h.extractChat("third"), "known")
	if reply := h.extractChat("second"); !slices.Equal(reply.ForgottenIds, []string{id}) {
		t.Fatalf("got %v", reply)
	}
	h.wantPregnancy("ada", true)
	txntest.Must(h.sweep(h.job()))(t)
	h.want(5, "Has a cat", pregnant.Text)
	if again := h.model.Requests()[4].Messages; len(again) != 1 {
		t.Errorf("the model read %v again", again)
	}
}
