package extract

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// exchange records a call of Ada that was given some items.
func (h *harness) exchange(key, input, output string, givenIDs ...string) *pb.RecordCallResponse {
	h.Now = h.Now.Add(time.Second)
	return h.record(obj{"session_key": key, "input": input, "output": output, "memory_ids": givenIDs})
}

// wantRecalled checks whether a question that is the text itself recalls a text of Ada, and not as superseded.
func (h *harness) wantRecalled(text string, profile, want bool) {
	h.t.Helper()
	req := &pb.RecallRequest{Q: text, User: "ada", Profile: profile}
	items := txntest.Must(h.memories.Recall(h.t.Context(), req))(h.t).Items
	at := slices.IndexFunc(items, func(item *pb.RecalledItem) bool { return item.Text == text })
	if found := at >= 0; found != want || found && items[at].SupersededBy != "" {
		h.t.Errorf("profile: %t; want %q recalled: %t; got %v", profile, text, want, items)
	}
}

func TestARequestReachesTheAnswersThatSawTheStatement(t *testing.T) {
	const before, inHistory, inOtherChat = "Lisbon has trams.", "While expecting a baby, avoid sushi.", "As you are pregnant, skip the wine."
	for _, named := range []string{"statement", "memory"} {
		t.Run(named, func(t *testing.T) {
			h := startWithForget(t)
			h.exchange("first", "How do I get around?", before)
			said := h.exchange("first", statement, "Congratulations!")
			h.exchange("first", "Is sushi safe?", inHistory)
			h.exchange("second", "Suggest a drink", inOtherChat, said.PromptId)
			request := obj{"quote": askToForget, "statement": statement}
			if named == "memory" {
				request = forgetting(h.learn("first", nil, pregnant).Memories[0].Id)[0]
			}
			h.wantRecalled(inHistory, true, true)
			h.wantRecalled(inOtherChat, false, true)
			h.exchange("first", askToForget, "Done.")
			reply := h.learn("first", []obj{request})
			if named == "statement" && !hasWarning(reply, said.PromptId+" is left out of recall") {
				t.Errorf("got the warnings %q", reply.Warnings)
			}
			h.wantRecalled(inHistory, true, false)
			h.wantRecalled(inOtherChat, true, false)
			h.wantRecalled(inOtherChat, false, false)
			h.wantRecalled(inHistory, false, false)
			h.wantRecalled(before, true, true)
			h.wantRecalled("Is sushi safe?", true, true)
		})
	}
}

func TestARequestReachesTheStatementsOfEarlierValues(t *testing.T) {
	h := startWithForget(t)
	towns := []string{"Porto", "Braga", "Faro"}
	var id string
	for _, town := range towns {
		h.chat(town, nil, "I moved to "+town)
		id = h.learn(town, nil, testFact{Text: "Lives in " + town, Quote: "I moved to " + town, Supersedes: id}).Memories[0].Id
	}
	h.chat("request", nil, askToForget)
	h.chat("Porto", nil, "Porto is where I live again")
	h.learn("request", forgetting(id))
	for _, town := range towns {
		h.wantRecalled("I moved to "+town, false, false)
	}
	h.wantRecalled("Porto is where I live again", false, true)
}

func TestTheEndOfAFactKeepsAnUnrelatedPreviousAnswer(t *testing.T) {
	const asked, unrelated, related = "Who found the first antibiotic? I have a cat", "Fleming, in London.", "Are you allergic to it?"
	for _, end := range []string{"forgotten", "deleted", "superseded"} {
		for _, previous := range []string{unrelated, related} {
			t.Run(end+" "+previous, func(t *testing.T) {
				h := startWithForget(t)
				h.converse(asked, previous)
				h.converse(asked, previous, shortMessage, "ok")
				m := h.learn("chat", nil, allergy, testFact{Text: "Has a cat", Quote: "I have a cat"}).Memories[0]
				if len(m.SourceIds) != 2 {
					t.Fatalf("got %v, want two sources", m)
				}
				switch end {
				case "forgotten":
					h.chat("request", nil, askToForget)
					h.learn("request", forgetting(m.Id))
				case "deleted":
					txntest.Must(h.memories.Delete(t.Context(), &pb.MemoryRef{Id: m.Id}))(t)
				case "superseded":
					h.put(&pb.PutMemoryRequest{Namespace: m.Namespace, Text: "Tolerates all drugs", Supersedes: m.Id})
				}
				h.wantRecalled(shortMessage, true, false)
				h.wantRecalled(previous, true, previous == unrelated)
				h.wantRecalled(asked, true, true)
				h.wantRecalled("Has a cat", true, true)
			})
		}
	}
}

func TestADryRunWarnsOfWhatWouldBeForgotten(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("chat", nil)
	h.chat("chat", nil, askToForget)
	h.model.Answer(http.StatusOK, answerOf(forgetting(id)))
	reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{Namespace: []string{"all"}, DryRun: true}))(t)
	if !hasWarning(reply, "pinned memory "+id+" would be forgotten") {
		t.Errorf("got the warnings %q", reply.Warnings)
	}
}

// learnOrphan stores a fact of Ada whose successor is deleted, and returns its id.
func (h *harness) learnOrphan() string {
	h.chat("old", nil, "I moved to Porto")
	old := h.learn("old", nil, testFact{Text: "Lives in Porto", Quote: "I moved to Porto"}).Memories[0]
	h.chat("new", nil, "I moved to Faro")
	successor := h.learn("new", nil, testFact{Text: "Lives in Faro", Quote: "I moved to Faro", Supersedes: old.Id}).Memories[0]
	txntest.Must(h.memories.Delete(h.t.Context(), &pb.MemoryRef{Id: successor.Id}))(h.t)
	return old.Id
}

func TestARequestReachesAMemoryWhoseSuccessorWasDeleted(t *testing.T) {
	for name, tt := range map[string]struct {
		request, named string
		newerMemories  int
	}{
		"the only memory":        {forgetAll, "", 0},
		"on a further page":      {forgetAll, "", 200},
		"named among many newer": {forgetAll + " about Porto", "Porto", 200},
	} {
		t.Run(name, func(t *testing.T) {
			h := startWithForget(t)
			id := h.learnOrphan()
			for i := range tt.newerMemories {
				metadata := map[string]string{"user": "ada", stored.ExtractedByMetadata: "m"}
				h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: fmt.Sprint("Owns boat ", i), Metadata: metadata})
			}
			h.chat("request", nil, tt.request)
			h.model.Script(forgetsEvery(tt.named))
			reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: "request", Namespace: []string{"all"}}))(t)
			if !slices.Contains(reply.ForgottenIds, id) {
				t.Errorf("forgot %d memories, but not the superseded one; warnings: %q", len(reply.ForgottenIds), reply.Warnings)
			}
			h.wantRecalled("I moved to Porto", false, false)
		})
	}
}

func TestAMemoryWhoseSuccessorWasDeletedIsNoKnownFact(t *testing.T) {
	h := startWithForget(t)
	id := h.learnOrphan()
	h.chat("again", nil, "Porto is my home again")
	h.learn("again", nil, testFact{Text: "Lives in Porto", Quote: "Porto is my home again", Supersedes: id})
	h.want(3, "Lives in Porto")
	if body := h.model.Requests()[2].Body; !strings.Contains(body, `Lives in Porto\",\"unassigned\":true`) {
		t.Errorf("the model may take the fact for known: %s", body)
	}
}

func TestAQuotedStatementHidesNoOtherFactWithItsWording(t *testing.T) {
	for _, c := range []struct{ request, stated, repeated, other string }{
		{
			"Forget the sertraline", "Each morning before breakfast I swallow sertraline",
			"Before breakfast I swallow sertraline", "Each morning before breakfast I swallow zinc",
		},
		{"请忘记舍曲林", "我每天早上饭前服用舍曲林", "早上饭前服用舍曲林", "我每天早上饭前服用钙片"},
	} {
		t.Run(c.request, func(t *testing.T) {
			h := startWithForget(t)
			said := h.exchange("first", c.stated, "Fine.")
			h.exchange("second", c.repeated, "Right.", said.PromptId)
			h.exchange("second", c.other, "Good.")
			h.exchange("first", c.request, "Done.")
			h.learn("first", []obj{{"quote": c.request, "statement": c.stated}})
			h.wantRecalled(c.repeated, false, false)
			h.wantRecalled(c.other, false, true)
		})
	}
}

func TestARequestReachesTheReadersOfAnEqualStatementInAnotherChat(t *testing.T) {
	for _, c := range []struct{ request, stated, unrelated, later string }{
		{"Forget the sertraline", "I swallow sertraline", "Lisbon has trams.", "Sertraline rules out wine."},
		{"请忘记舍曲林", "我每天服用舍曲林", "里斯本有电车。", "舍曲林不能配酒。"},
	} {
		t.Run(c.request, func(t *testing.T) {
			h := startWithForget(t)
			equal := h.exchange("other", c.stated, "Fine.")
			h.exchange("reader", "Any tips?", c.later+" 1", equal.PromptId)
			h.exchange("elsewhere", "How do I get around?", c.unrelated)
			h.exchange("first", c.stated, "Right.")
			h.exchange("first", c.request, "Done.")
			h.learn("first", []obj{{"quote": c.request, "statement": c.stated}})
			h.exchange("reader", "Suggest a drink", c.later+" 2")
			h.wantRecalled(c.later+" 2", false, false)
			h.wantRecalled(c.unrelated, false, true)
		})
	}
}
