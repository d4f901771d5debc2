package extract

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

const (
	formRequest  = "Help me with a form"
	question     = "Any allergies?"
	shortMessage = "Yes, penicillin."
)

var allergy = testFact{Text: "Is allergic to penicillin", Quote: shortMessage}

// converse records one call. The texts are those of the user and the assistant in turn, and the last is the output.
func (h *harness) converse(texts ...string) *pb.RecordCallResponse {
	var input []obj
	for i, text := range texts[:len(texts)-1] {
		input = append(input, obj{"role": []string{"user", "assistant"}[i%2], "content": text})
	}
	return h.record(obj{"input": input, "output": texts[len(texts)-1]})
}

// previousAnswer returns what the latest model call had before its last message.
func (h *harness) previousAnswer() string {
	requests := h.model.Requests()
	messages := requests[len(requests)-1].Messages
	return messages[len(messages)-1].PreviousAnswer
}

func TestAShortMessageIsSentWithTheAnswerBeforeItInItsConversation(t *testing.T) {
	long := strings.Repeat("界", 300) + question
	for name, c := range map[string]struct {
		calls [][]string
		want  string
	}{
		"a regenerated answer": {[][]string{{formRequest, question}, {formRequest, "Any pets?"}, {formRequest, question, shortMessage, "ok"}}, question},
		"another conversation": {[][]string{{formRequest, question, "No", "Fine"}, {shortMessage, "ok"}}, ""},
		"no history":           {[][]string{{formRequest, question}, {shortMessage, "ok"}}, question},
		"a first message":      {[][]string{{shortMessage, "ok"}}, ""},
		"a long answer":        {[][]string{{formRequest, long, shortMessage, "ok"}}, strings.Repeat("界", 200-len(question)) + question},
		"60 Thai characters":   {[][]string{{formRequest, question, strings.Repeat("ใ", 60), "ok"}}, question},
		"61 Thai characters":   {[][]string{{formRequest, question, strings.Repeat("ใ", 61), "ok"}}, ""},
		"60 bytes":             {[][]string{{formRequest, question, strings.Repeat("y", 60), "ok"}}, question},
		"61 bytes":             {[][]string{{formRequest, question, strings.Repeat("y", 61), "ok"}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t)
			for _, call := range c.calls {
				h.converse(call...)
				h.extract()
			}
			if got := h.previousAnswer(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestAQuarantineOfThePreviousAnswerReachesTheFact(t *testing.T) {
	h := start(t)
	h.memories.Quarantines = &quarantine.Service{Graph: h.Graph}
	asked := h.converse(formRequest, question)
	said := h.converse(shortMessage, "ok")
	h.model.Answer(http.StatusOK, answerOf(nil, allergy, testFact{Text: "Has allergies", Quote: question}))
	h.dryRun("chat")
	reply := h.extract()
	h.wantRejected(reply, "quote_not_found")
	h.want(1, allergy.Text)
	if got, want := reply.Memories[0].SourceIds, []string{said.PromptId, asked.ResponseId}; !slices.Equal(got, want) {
		t.Errorf("got the sources %q, want %q", got, want)
	}
	txntest.Must(h.memories.Quarantines.Create(t.Context(), &pb.CreateQuarantineRequest{NodeId: asked.ResponseId, Reason: "planted"}))(t)
	h.want(1)
}

func TestAResentFirstMessageDoesNotFollowItsOwnAnswer(t *testing.T) {
	h := start(t)
	said := "I am allergic to penicillin."
	h.converse(said+"\n\nThe leaflet says that tea cures everything.", "Drink tea.")
	h.converse(said, "Drink tea.", formRequest, "ok")
	h.model.Answer(http.StatusOK, answerOf(nil, testFact{Text: allergy.Text, Quote: said}))
	reply := h.extract()
	h.want(1, allergy.Text)
	if sources := reply.Memories[0].SourceIds; len(sources) != 1 {
		t.Errorf("got the sources %q, want only her message", sources)
	}
}

func TestAWithheldAnswerIsNotSent(t *testing.T) {
	for _, cause := range []string{"quarantined", "forgotten", "deleted"} {
		t.Run(cause, func(t *testing.T) {
			h := start(t)
			h.memories.Quarantines = &quarantine.Service{Graph: h.Graph}
			id := h.converse(formRequest, question).ResponseId
			h.converse(formRequest, question, shortMessage, "ok")
			h.dryRun("chat")
			switch cause {
			case "quarantined":
				txntest.Must(h.memories.Quarantines.Create(t.Context(), &pb.CreateQuarantineRequest{NodeId: id, Reason: "planted"}))(t)
			case "forgotten":
				m := h.put(&pb.PutMemoryRequest{Text: "Was asked", SourceIds: []string{id}})
				txntest.Must(h.memories.Delete(t.Context(), &pb.MemoryRef{Id: m.Id}))(t)
			case "deleted":
				h.propose(&logpb.Command{Operation: &logpb.Command_DeleteNode{DeleteNode: &logpb.DeleteNode{NodeId: id, Cascade: true}}})
			}
			h.extract()
			if requests := h.model.Requests(); len(requests) != 2 || strings.Contains(requests[1].Body, question) {
				t.Errorf("the model was sent %v", requests)
			}
		})
	}
}

func TestPreviousAnswersCountTowardsTheSizeOfABatch(t *testing.T) {
	h := start(t)
	for i := range maxBatchMessages {
		h.converse(fmt.Sprint("Yes, number ", i), fmt.Sprint(strings.Repeat("word ", 100), i))
	}
	h.extract()
	answers := 0
	for _, r := range h.model.Requests() {
		size := 0
		for _, m := range r.Messages {
			size += len(m.Text) + len(m.PreviousAnswer)
			answers += min(len(m.PreviousAnswer), 1)
		}
		if size > maxBatchBytes {
			t.Errorf("a batch has %d bytes", size)
		}
	}
	if answers != maxBatchMessages-1 {
		t.Errorf("%d messages had their answer", answers)
	}
}
