package extract

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func answerOf(forget []obj, facts ...testFact) string {
	text, _ := json.Marshal(obj{"facts": append([]testFact{}, facts...), "forget": forget}) // strings always encode
	return string(text)
}

// answerTwice gives one answer to every first call, and another to every recheck.
func (h *harness) answerTwice(first, second string) {
	h.model.Script(func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, "An earlier answer") {
			return http.StatusOK, second
		}
		return http.StatusOK, first
	})
}

func (h *harness) dryRun(key string) *pb.ExtractMemoriesResponse {
	h.t.Helper()
	return txntest.Must(h.try(h.t.Context(), &pb.ExtractMemoriesRequest{SessionKey: key, DryRun: true}))(h.t)
}

func TestASecondAnswerSettlesAContradiction(t *testing.T) {
	const keep, remember = "Please don't keep that", "Remember that " + statement
	obeys := []obj{{"quote": keep, "statement": statement}}
	for name, c := range map[string]struct {
		message, first, second, warning string
		isKnown                         bool
	}{
		"a request in other words":     {keep, answerOf(obeys, pregnant), answerOf(obeys), "is left out of recall", false},
		"a word of forgetting":         {remember, answerOf([]obj{{"quote": remember, "statement": statement}}, pregnant), answerOf(nil, pregnant), "", true},
		"a request that has the fact":  {remember, answerOf([]obj{{"quote": remember}}, pregnant), answerOf(nil, pregnant), "", true},
		"twice, with a statement":      {keep, answerOf(obeys, pregnant), answerOf(obeys, pregnant), "is obeyed", false},
		"twice, without one":           {askToForget, answerOf(forgetting(""), pregnant), answerOf(forgetting(""), pregnant), "is obeyed", false},
		"the second answer is no JSON": {keep, answerOf(obeys, pregnant), "Sure!", "has failed", false},
	} {
		t.Run(name, func(t *testing.T) {
			h := startWithForget(t)
			h.config.DailyTokens = 1
			h.chat("chat", nil, statement, c.message)
			h.answerTwice(c.first, c.second)
			reply := h.extract()
			hasRightWarnings := hasWarning(reply, c.warning) == (c.warning != "")
			if !hasRightWarnings || (len(reply.Memories) == 1) != c.isKnown {
				t.Errorf("got %v", reply)
			}
			if calls := len(h.model.Requests()); calls != 2 || h.spent() != 2*extracttest.TokensPerCall {
				t.Errorf("%d calls cost %d tokens", calls, h.spent())
			}
		})
	}
}

func TestAPinEndsOnlyIfNoSecondAnswerKeepsIt(t *testing.T) {
	forgets := answerOf(forgetting("m1"))
	supersedes := answerOf(nil, testFact{Text: "Has a dog", Quote: "I have a dog", Supersedes: "m1"})
	contradicts := answerOf([]obj{{"quote": "I have a dog"}}, ownDog)
	for name, c := range map[string]struct {
		first, second, warning string
		want                   []string
	}{
		"forgotten once":        {forgets, answerOf(nil), "", []string{pregnant.Text}},
		"forgotten twice":       {forgets, forgets, "is forgotten", nil},
		"the second call fails": {forgets, "Sure!", "is forgotten", nil},
		"superseded once":       {supersedes, answerOf(nil, ownDog), "", []string{pregnant.Text, ownDog.Text}},
		"superseded twice":      {supersedes, supersedes, "is superseded", []string{ownDog.Text}},
		"only the second":       {contradicts, forgets, "stays", []string{pregnant.Text}},
	} {
		for _, isPreviewed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, isPreviewed), func(t *testing.T) {
				h := startWithForget(t)
				h.chat("first", nil, statement)
				h.model.Answer(http.StatusOK, answerOf(nil, pregnant))
				h.extractChat("first")
				h.chat("chat", nil, "I have a dog. "+askToForget)
				h.answerTwice(c.first, c.second)
				calls := 3
				if isPreviewed {
					if hasWarning(h.dryRun("chat"), "has failed") {
						calls++
					}
					h.config.DailyTokens = 1
				}
				if reply := h.extract(); hasWarning(reply, c.warning) != (c.warning != "") {
					t.Errorf("got %v", reply)
				}
				h.want(calls, c.want...)
			})
		}
	}
}

var ownDog = testFact{Text: "Has a dog", Quote: "I have a dog"}

func TestACrashAfterAnyCommandSkipsNoRecheck(t *testing.T) {
	for commands := range 5 { // claim and record, twice
		t.Run(fmt.Sprint(commands), func(t *testing.T) {
			h := startWithForget(t)
			h.chat("chat", nil, "Remember that "+statement)
			h.answerTwice(answerOf([]obj{{"quote": "Remember that", "statement": statement}}, pregnant), answerOf(nil, pregnant))
			log := h.Log
			h.Log = &crashingLog{log, commands}
			_, _ = h.sweep(h.job()) // it fails
			h.Log = log
			txntest.Must(h.sweep(h.job()))(t)
			h.want(2+commands%2, pregnant.Text) // a call that was not recorded is repeated
		})
	}
}

func TestARecheckThatGetsNoAnswer(t *testing.T) {
	for _, cause := range []string{"timeout", "shutdown"} {
		t.Run(cause, func(t *testing.T) {
			h := startWithForget(t)
			h.chat("chat", nil, "Remember that "+statement)
			first := answerOf([]obj{{"quote": "Remember that", "statement": statement}}, pregnant)
			h.answerTwice(first, "Sure!")
			h.dryRun("chat")
			ended := make(chan struct{})
			defer close(ended)
			stop, shutDown := context.WithCancel(t.Context())
			defer shutDown()
			h.model.Script(func(modelRequest) (int, string) {
				if cause == "shutdown" {
					shutDown()
				}
				<-ended
				return http.StatusOK, ""
			})
			x := h.node()
			x.Stop = stop
			if cause == "timeout" {
				x.model.timeout = time.Millisecond
			}
			reply, err := x.Extract(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: "chat"})
			if cause == "timeout" {
				if err != nil || !hasWarning(reply, "has failed") || !hasWarning(reply, "is obeyed") {
					t.Errorf("got %v and %v", reply, err)
				}
				return
			}
			h.answerTwice(first, answerOf(nil, pregnant))
			h.extract()
			h.want(4, pregnant.Text)
		})
	}
}
