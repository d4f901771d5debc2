package extract

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func TestTheLaterMessageOfABatchWins(t *testing.T) {
	// Each word is a message and its fact. With "!", the fact supersedes the stored "tea".
	for messages, want := range map[string]string{
		"coffee! tea": "tea", "coffee! tea!": "tea", "tea coffee!": "coffee", "tea! coffee!": "coffee",
		"coffee! juice!": "juice", "coffee! tea coffee": "coffee", "coffee coffee!": "coffee",
	} {
		for _, order := range []string{"in order", "reversed"} {
			t.Run(messages+" "+order, func(t *testing.T) {
				h := start(t)
				tea := h.put(&pb.PutMemoryRequest{Key: "drink", Text: "tea", User: "ada"})
				var facts []testFact
				for i, word := range strings.Fields(messages) {
					drink, supersedes := strings.CutSuffix(word, "!")
					f := testFact{Text: drink, Quote: "On day " + string(rune('1'+i)) + " I drink " + drink}
					if supersedes {
						f.Supersedes = tea.Id
					}
					h.say(f.Quote)
					facts = append(facts, f)
				}
				if order == "reversed" {
					slices.Reverse(facts)
				}
				h.model.Answer(http.StatusOK, extracttest.Facts(facts...))
				if reply := h.extract(); len(reply.Warnings) > 0 {
					t.Errorf("warnings: %q", reply.Warnings)
				}
				h.want(1, want)
			})
		}
	}
}

func TestAKnownFactKeepsItsPinAndReportsItsCorrection(t *testing.T) {
	h := start(t)
	oslo, paris := h.put(&pb.PutMemoryRequest{Text: "Lives in Oslo"}), h.put(&pb.PutMemoryRequest{Text: "Lives in Paris", User: "ada"})
	h.say("I live in Paris and avoid nuts")
	known := testFact{Text: paris.Text, Quote: "I live in Paris", Supersedes: oslo.Id, Pinned: true}
	h.model.Answer(http.StatusOK, extracttest.Facts(known, known,
		testFact{Text: "Avoids nuts", Quote: "avoid nuts"}, testFact{Text: "Avoids nuts", Quote: "avoid nuts", Pinned: true}))
	for _, dryRun := range []bool{true, false} {
		reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{DryRun: dryRun}))(t)
		h.wantRejected(reply, "known", "known", "known")
		if len(reply.Memories) != 1 || !reply.Memories[0].Pinned || len(reply.Warnings) != 1 || !strings.Contains(reply.Warnings[0], oslo.Id) {
			t.Errorf("got %v", reply)
		}
		if m := txntest.Must(h.memories.Get(t.Context(), &pb.MemoryRef{Id: paris.Id}))(t); m.Pinned == dryRun {
			t.Errorf("with dry run %v, the known memory is %v", dryRun, m)
		}
	}
}

func TestAMemoryWithoutAUserDoesNotMakeAUsersFactKnown(t *testing.T) {
	h := start(t)
	h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: pregnant.Text})
	h.chat("anonymous", obj{"app": "shop"}, statement)
	h.wantRejected(h.learn("anonymous", nil, pregnant), "known")
	h.learnPregnancy("first", nil)
	if body := h.model.Requests()[1].Body; !strings.Contains(body, `\"unassigned\":true`) {
		t.Errorf("the model would leave the fact out: %s", body)
	}
	h.chat("second", nil, statement)
	h.wantRejected(h.learn("second", nil, pregnant), "known")
}

func TestASessionOfTwoUsersIsNotFiledUnderOne(t *testing.T) {
	h := start(t)
	for _, key := range []string{"chat", "other"} {
		for _, user := range []string{"ann", "ben"} {
			h.record(obj{"session_key": key, "input": "I am " + user, "output": "ok", "session_metadata": obj{"user": user}})
		}
	}
	for _, topic := range []string{"rowing", "skiing"} {
		h.record(obj{"session_key": "one", "input": "I like " + topic, "output": "ok", "session_metadata": obj{"user": "eve", "topic": topic}})
	}
	h.wantFailure(graph.Invalid, "namespace[1]")
	j, log := h.job(), &bytes.Buffer{}
	j.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	if _, err := h.sweep(j); err == nil || strings.Count(log.String()+err.Error(), "several values") != 2 {
		t.Errorf("the sweep returns %v and logs %s", err, log)
	}
	txntest.Must(h.sweep(j))(t)
	h.want(1, "Said I like rowing", "Said I like skiing")
	shared := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{Namespace: []string{"team"}}))(t)
	if len(shared.Memories) != 2 || len(shared.Warnings) != 1 {
		t.Errorf("with a shared namespace: %v", shared)
	}
}

func TestTheJobReportsAnExhaustedBudgetOnce(t *testing.T) {
	h := start(t)
	h.config.DailyTokens, h.config.Idle = 1, time.Second
	h.say("I row")
	h.extract()
	h.say("I swim")
	j := h.job()
	_, err := h.sweep(j)
	h.WantRefusal(err, graph.Exhausted, reasonBudget)
	for range 3 {
		txntest.Must(h.sweep(j))(t)
	}
	h.want(1, "Said I row")
	h.Now = h.Now.Truncate(24 * time.Hour).Add(24 * time.Hour)
	txntest.Must(h.sweep(j))(t)
	h.want(2, "Said I row", "Said I swim")
}

func TestAResentMessageSupersedesOnlyWhatIsKnownToBeOlder(t *testing.T) {
	const coffee = "I drink coffee"
	for name, c := range map[string]struct {
		history []obj
		// afterHello makes the history continue a call that is newer than the memory.
		afterHello bool
		want       string
	}{
		"resent":                 {[]obj{fromUser(coffee), fromAssistant("ok"), fromUser("Hi")}, false, "tea"},
		"resent with another":    {[]obj{fromUser(coffee), fromUser("Really"), fromAssistant("ok"), fromUser("Hi")}, false, "tea"},
		"two new messages":       {[]obj{fromUser(coffee), fromUser("Hi")}, false, "coffee"},
		"new after a history":    {[]obj{fromUser("Hi"), fromAssistant("ok"), fromUser(coffee)}, false, "coffee"},
		"its call is unrecorded": {[]obj{fromUser("Hello"), fromAssistant("ok"), fromUser(coffee), fromAssistant("Good"), fromUser("Hi")}, true, "coffee"},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t)
			tea := h.put(&pb.PutMemoryRequest{Text: "tea"})
			h.Now = h.Now.Add(time.Hour)
			if c.afterHello {
				h.say("Hello")
			}
			h.record(obj{"input": c.history, "output": "ok"})
			h.model.Answer(http.StatusOK, extracttest.Facts(testFact{Text: "coffee", Quote: coffee, Supersedes: tea.Id}))
			h.extract()
			h.want(1, c.want)
		})
	}
}
