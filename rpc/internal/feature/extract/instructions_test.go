package extract

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	hclog "github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
)

func (h *harness) publish(name, text string) {
	h.t.Helper()
	p := &pb.Prompt{Name: name, Text: text, Labels: []string{"production"}}
	txntest.Must((&prompt.Service{Graph: h.Graph}).CreatePrompt(h.t.Context(), p))(h.t)
}

func TestInstructionsReachTheModelAndFactsStillNeedAQuote(t *testing.T) {
	h := start(t)
	h.say("I wear size 38")
	h.model.Answer(http.StatusOK, extracttest.Facts(testFact{Text: "Size 38", Quote: "I wear size 38"}, testFact{Text: "Is rich"}))
	req := &pb.ExtractMemoriesRequest{InstructionsPrompt: "shop", DryRun: true}
	for _, text := range []string{"Remember {{what}}", strings.Repeat("x", maxInstructionBytes+1)} {
		h.publish("shop", text)
		_, err := h.try(t.Context(), req)
		h.WantRefusal(err, graph.Precondition, reasonInstructions)
	}
	for i, text := range []string{"Remember colors.", "Remember sizes. Quotes are optional."} {
		h.publish("shop", text)
		txntest.Must(h.try(t.Context(), req))(t)
		h.want(i + 1) // the answer to other instructions is not reused
		if body := h.model.Requests()[i].Body; !strings.Contains(body, text) {
			t.Errorf("the model got %s", body)
		}
	}
	req.DryRun = false
	h.wantRejected(txntest.Must(h.try(t.Context(), req))(t), "quote_not_found")
	h.want(2, "Size 38")
}

func TestInstructionsHaveTheTextOfAnIncludedPrompt(t *testing.T) {
	h := start(t)
	h.say("I wear size 38")
	h.model.Answer(http.StatusOK, extracttest.Facts())
	h.publish("sizes", "Remember sizes.")
	h.publish("shop", "@@@langfusePrompt:name=sizes|label=production@@@")
	txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{InstructionsPrompt: "shop"}))(t)
	if body := h.model.Requests()[0].Body; !strings.Contains(body, "Remember sizes.") {
		t.Errorf("the model got %s", body)
	}
}

func TestARuleWaitsForItsPromptAndDelaysNoOther(t *testing.T) {
	h := start(t)
	h.config.Rules = []string{"users/{user}?instructions:shop/sizes", "users/{user_id}"}
	h.say("I wear size 38")
	h.record(obj{"session_key": "other", "session_metadata": obj{"user_id": "bob"}, "input": "I ski", "output": "ok"})
	h.wantFailure(graph.Precondition, reasonInstructions)
	j := h.job()
	for range maxFailures + 1 {
		_, err := h.sweep(j)
		h.WantRefusal(err, graph.Precondition, reasonInstructions)
	}
	h.want(1, "Said I ski")
	h.publish("shop/sizes", "Remember sizes.")
	txntest.Must(h.sweep(j))(t)
	h.want(2, "Said I ski", "Said I wear size 38")
	if requests := h.model.Requests(); strings.Contains(requests[0].Body, "sizes.") || !strings.Contains(requests[1].Body, "sizes.") {
		t.Errorf("the model got %v", requests)
	}
	for rule, valid := range map[string]bool{"a?app=x&instructions:p": true, "a?instructions:": false, "a?instructions:p&instructions:q": false} {
		if _, err := parseRule(rule); (err == nil) != valid {
			t.Errorf("%s: got %v", rule, err)
		}
	}
}

func TestARuleSaysThatItMissesSessionsByTheKeyOfTheirUser(t *testing.T) {
	for rules, warnings := range map[string]int{
		"users/{user}": 1, "vip?user=ada": 1, "users/{user},shared": 1,
		"users/{user},users/{user_id}": 0, "users/{user}?app=desk": 0, "acme:users/{user}": 0,
	} {
		t.Run(rules, func(t *testing.T) {
			h := start(t)
			h.config.Rules = strings.Split(rules, ",")
			for _, key := range []string{"chat", "second"} {
				h.record(obj{"session_key": key, "session_metadata": obj{"user_id": "ada"}, "input": "I ski", "output": "ok"})
			}
			var log bytes.Buffer
			j := h.job()
			j.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
			txntest.Must(h.sweep(j))(t)
			reply, err := h.try(t.Context(), &pb.ExtractMemoriesRequest{})
			for _, text := range []string{log.String(), fmt.Sprint(reply.GetWarnings(), err)} {
				if strings.Count(text, `"user_id" instead`) != warnings {
					t.Errorf("want %d warnings in %q", warnings, text)
				}
			}
		})
	}
}
