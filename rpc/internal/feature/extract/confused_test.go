package extract

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func hasWarning(reply *pb.ExtractMemoriesResponse, words string) bool {
	return slices.ContainsFunc(reply.Warnings, func(w string) bool { return strings.Contains(w, words) })
}

// shownID returns the id under which a request shows the memory with a word, or nil.
func shownID(r modelRequest, word string) any {
	for _, m := range r.Memories {
		if strings.Contains(m.Text, word) {
			return m.ID
		}
	}
	return nil
}

func TestARequestWithTheWordsOfAFactIsIgnored(t *testing.T) {
	for _, quote := range []string{statement, "“i am pregnant!”"} {
		t.Run(quote, func(t *testing.T) {
			h := startWithForget(t)
			h.chat("first", nil, "I have a dog")
			dog := h.learn("first", nil, testFact{Text: "Has a dog", Quote: "I have a dog"}).Memories[0]
			h.chat("second", nil, statement+"!")
			reply := h.learn("second", []obj{{"quote": quote, "statement": statement, "memory_id": dog.Id}}, pregnant)
			if !hasWarning(reply, "request to forget is ignored") {
				t.Errorf("got %v", reply)
			}
			h.wantProfile("ada", "Has a dog", statement+"!", pregnant.Text, "Noted: "+statement+"!")
		})
	}
}

func TestAFactThatIsTwiceAlsoToBeForgottenIsWithheldInAnyLanguage(t *testing.T) {
	for _, request := range []string{"Please don't keep that", "Vergiss das bitte", "Bunu unut", "انسَ ذلك", "इसे भूल जाओ", "ลืมเรื่องนี้ไป", "削除して"} {
		t.Run(request, func(t *testing.T) {
			h := startWithForget(t)
			h.chat("chat", nil, statement, request)
			reply := h.learn("chat", []obj{{"quote": request, "statement": statement}}, pregnant)
			if !hasWarning(reply, "request to forget is obeyed") || len(reply.Memories) > 0 {
				t.Errorf("got %v", reply)
			}
			h.wantPregnancy("ada", false)
		})
	}
}

func TestAMessageCanForgetOneFactAndStateAnother(t *testing.T) {
	for _, supersedes := range []any{nil, "m1"} {
		t.Run(fmt.Sprint(supersedes), func(t *testing.T) {
			h := startWithForget(t)
			h.chat("first", nil, "I live in Lisbon")
			h.learn("first", nil, testFact{Text: "Lives in Lisbon", Quote: "I live in Lisbon"})
			h.chat("second", nil, "Forget Lisbon, I live in Oslo now")
			oslo := testFact{Text: "Lives in Oslo", Quote: "I live in Oslo now", Supersedes: supersedes}
			h.learn("second", []obj{{"quote": "Forget Lisbon", "memory_id": "m1"}}, oslo)
			h.wantRecent(&pb.RecallRequest{Q: "Do I live in Lisbon?", User: "ada", Profile: true}, oslo.Text)
		})
	}
}

func TestAFactWithAnUnknownIDReplacesNothing(t *testing.T) {
	for _, id := range []any{"null", "m2", "m0", "Lives in Lisbon", 1, false, []string{"m1"}} {
		t.Run(fmt.Sprint(id), func(t *testing.T) {
			h := start(t)
			h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Lives in Lisbon"})
			h.chat("chat", nil, statement)
			if reply := h.learn("chat", nil, testFact{Text: pregnant.Text, Quote: statement, Supersedes: id}); !hasWarning(reply, "replaces no memory") {
				t.Errorf("got %v", reply)
			}
			h.want(1, "Lives in Lisbon", pregnant.Text)
		})
	}
}

// Release 0.7.0 records the stored ids, and reads the recorded answer of an interrupted attempt in the same way.
func TestTheModelSeesShortIDsAndTheRecordHasTheStoredOnes(t *testing.T) {
	h := startWithForget(t)
	id := h.learnPregnancy("first", nil)
	home := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Lives in Lisbon", User: "ada"})
	const text = `Lives in Oslo, "supersedes": "m1"`
	h.chat("chat", nil, "We moved to Oslo", askToForget)
	h.model.Script(func(r modelRequest) (int, string) {
		return http.StatusOK, string(txntest.Must(json.Marshal(obj{
			"facts":  []testFact{{Text: text, Quote: "We moved to Oslo", Supersedes: shownID(r, "Lisbon")}},
			"forget": []obj{{"quote": askToForget, "memory_id": shownID(r, "pregnant")}},
		}))(t))
	})
	reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{Namespace: []string{"all"}, DryRun: true}))(t)
	asked := h.model.Requests()[1]
	if len(asked.Memories) != 2 || asked.Memories[1].ID != "m2" || strings.Contains(asked.Body, id) {
		t.Errorf("the model saw %v", asked.Memories)
	}
	for _, want := range []string{`"supersedes":"` + home.Id, `"memory_id":"` + id} {
		if !strings.Contains(h.textsOf(reply.SessionId), want) {
			t.Errorf("the recorded answer lacks %s: %s", want, h.textsOf(reply.SessionId))
		}
	}
	h.learn("chat", nil) // uses the recorded answer
	h.want(3, text)
}

// A confusedModel answers with random parts of its input, and with values that are in none.
type confusedModel struct {
	*rand.Rand
	quotes, foreignIDs []string
	// named has the texts of the memories that its last valid answer named, and facts the texts of the facts that must be stored.
	named, facts []string
}

func (m *confusedModel) pickID(r modelRequest) any {
	if len(r.Memories) > 0 && m.IntN(2) == 0 {
		shown := r.Memories[m.IntN(len(r.Memories))]
		m.named = append(m.named, shown.Text)
		return shown.ID
	}
	wrong := []any{nil, nil, "", "null", "m999", "m", m.foreignIDs[m.IntN(len(m.foreignIDs))]}
	return wrong[m.IntN(len(wrong))]
}

func (m *confusedModel) answer(r modelRequest) (int, string) {
	earlier := *m
	m.named = nil
	m.facts = nil
	quotes := append([]string{"", "words of no message"}, m.quotes...)
	facts := []obj{}
	var requests []obj
	var factQuotes []string
	for range m.IntN(4) {
		text := fmt.Sprint("Fact ", m.Int())
		quote := quotes[m.IntN(len(quotes))]
		facts = append(facts, obj{"text": text, "quote": quote, "supersedes": m.pickID(r), "pinned": m.IntN(4) == 0})
		factQuotes = append(factQuotes, quote)
		if slices.Contains(m.quotes, quote) {
			m.facts = append(m.facts, text)
		}
	}
	for range m.IntN(3) {
		quote := quotes[m.IntN(len(quotes))]
		requests = append(requests, obj{"quote": quote, "memory_id": m.pickID(r), "statement": quotes[m.IntN(len(quotes))]})
		if slices.Contains(m.quotes, quote) && !slices.Contains(factQuotes, quote) {
			m.facts = nil // the request is valid, and may name their statements
		}
	}
	text, _ := json.Marshal(obj{"facts": facts, "forget": requests}) // strings always encode
	if m.IntN(5) > 0 {
		return http.StatusOK, string(text)
	}
	*m = earlier
	return http.StatusOK, []string{string(text[:m.IntN(len(text))]), `{"facts": {}}`, `{"facts": [7]}`, `{"forget": []}`}[m.IntN(4)]
}

func (h *harness) memoriesOf(user string) []*pb.Memory {
	return txntest.Must(h.memories.List(h.t.Context(), &pb.ListMemoriesRequest{User: user, Limit: 1000}))(h.t).Memories
}

func TestNoAnswerCostsAMemoryThatItDoesNotName(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := startWithForget(t)
			h.config.Rules = nil
			model := &confusedModel{Rand: rand.New(rand.NewPCG(seed, 0))}
			for _, key := range []string{"user", "user_id"} {
				metadata := map[string]string{key: "eve", stored.ExtractedByMetadata: "m"}
				m := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Eve's " + key, Metadata: metadata})
				model.foreignIDs = append(model.foreignIDs, m.Id)
			}
			others := h.memoriesOf("eve")
			h.model.Script(model.answer)
			removals := 0
			for round := range 40 {
				chat := fmt.Sprint("chat ", round)
				model.quotes = []string{fmt.Sprint("I own boat ", round), fmt.Sprint("Forget item ", round), fmt.Sprint("I grow herb ", round)}
				h.chat(chat, nil, strings.Join(model.quotes, ". "))
				model.named = nil
				model.facts = nil
				before := h.memoriesOf("ada")
				reply, err := h.try(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: chat, Namespace: []string{"all"}})
				if err != nil {
					h.WantRefusal(err, graph.Precondition, reasonFailed)
				}
				after := h.memoriesOf("ada")
				has := func(text string) bool {
					return slices.ContainsFunc(after, func(m *pb.Memory) bool { return m.Text == text })
				}
				for _, m := range before {
					if has(m.Text) {
						continue
					}
					removals++
					isReplaced := slices.ContainsFunc(reply.GetMemories(), func(next *pb.Memory) bool { return next.Supersedes == m.Id })
					isReported := isReplaced || slices.Contains(reply.GetForgottenIds(), m.Id)
					if !isReported || !slices.Contains(model.named, m.Text) {
						t.Fatalf("round %d: %q is gone after the reply %v", round, m.Text, reply)
					}
				}
				for _, text := range model.facts {
					if !has(text) {
						t.Fatalf("round %d: %q is lost: %v", round, text, reply)
					}
				}
				if now := h.memoriesOf("eve"); !slices.EqualFunc(now, others, func(a, b *pb.Memory) bool { return proto.Equal(a, b) }) {
					t.Fatalf("round %d: Eve's memories went from %v to %v", round, others, now)
				}
			}
			if removals == 0 {
				t.Error("no answer has removed a memory")
			}
		})
	}
}
