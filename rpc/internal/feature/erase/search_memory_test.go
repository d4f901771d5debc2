package erase_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// randomText returns letters that depend only on the seed.
func randomText(seed uint64, length int) string {
	random := rand.New(rand.NewPCG(seed, 1))
	text := make([]byte, length)
	for i := range text {
		text[i] = byte('a' + random.IntN(26))
	}
	return string(text)
}

func budgetOf(bytes int64) *admission.Controller {
	return admission.New(admission.Config{RequestBudget: bytes})
}

func TestTheBoundOnPhrasesFollowsTheBudgetAndKeepsHerPrompts(t *testing.T) {
	const turns, answerLetters = 20, 2000
	g := calltest.New(t)
	template := randomText(0, 3000)
	var titles []string
	for i := range uint64(turns) {
		question := randomText(1+i, 60)
		sayAt(g, "ada", 0, template+" "+question, randomText(100+i, answerLetters))
		titles = append(titles, sayAt(g, "", time.Second, "Title: "+question, "Ok."))
	}
	var unsearched []int64
	for _, search := range []ownership.QuoteSearch{
		{Memory: budgetOf(8 << 20).HeavyWork()},
		{Memory: budgetOf(1 << 20).HeavyWork()},
		{Memory: budgetOf(1 << 20).HeavyWork(), Halved: true},
	} {
		listed, found := listedFor(t, g, search, "ada")
		unsearched = append(unsearched, found.Unsearched)
		for i, id := range titles {
			if listed[id] == "" {
				t.Errorf("with %d bytes, the title of prompt %d is not listed", search.Memory.Limit(), i)
			}
		}
	}
	if unsearched[0] != 0 || unsearched[1] == 0 || unsearched[2] <= unsearched[1] {
		t.Errorf("unsearched: got %v; want none, some, and more", unsearched)
	}
}

func TestQuotesBeyondTheirMemoryAreCounted(t *testing.T) {
	const copies = 100
	g := calltest.New(t)
	question := randomText(1, 200)
	sayAt(g, "ada", 0, question, "Ok.")
	for i := range copies {
		sayAt(g, "", time.Second, fmt.Sprint("Title ", i, ": ", question), "Ok.")
	}
	for bytes, fits := range map[int64]bool{1 << 20: true, 256 << 10: false} {
		listed, found := listedFor(t, g, ownership.QuoteSearch{Memory: budgetOf(bytes).HeavyWork()}, "ada")
		if len(listed) == 0 || len(listed)+int(found.Unsearched) != copies || fits != (found.Unsearched == 0) {
			t.Errorf("with %d bytes, %d are listed and %d unsearched", bytes, len(listed), found.Unsearched)
		}
	}
}

func TestADryRunThatGetsNoMemoryInTimeStopsEarly(t *testing.T) {
	g := calltest.New(t)
	sayAt(g, "ada", 0, randomText(1, 200), "Ok.")
	budget := budgetOf(1 << 20)
	memory := budget.HeavyWork()
	release := txntest.Must(memory.Reserve(t.Context(), 0, memory.Limit()))(t)
	st := txntest.Must(g.BeginRead(t.Context()))(t)
	defer st.Close()
	search := ownership.QuoteSearch{Memory: memory, Deadline: time.Now().Add(50 * time.Millisecond)}
	if txntest.Must(search.Run(t.Context(), st, findUsers(t, st, "ada")...))(t) {
		t.Error("the search ran without its share")
	}
	release()
	search.Deadline = time.Now().Add(time.Hour)
	if !txntest.Must(search.Run(t.Context(), st, findUsers(t, st, "ada")...))(t) || budget.Usage().Bytes != 0 {
		t.Errorf("the search stopped early, or keeps %d bytes", budget.Usage().Bytes)
	}
}
