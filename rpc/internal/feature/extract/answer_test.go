package extract

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func TestOnlyTheFinalFactsOfAReplyAreRead(t *testing.T) {
	fill := strings.NewReplacer("FINAL", `{"facts": [{"text": "final"}]}`, "DRAFT", `{"facts": [{"text": "draft"}]}`)
	for text, valid := range map[string]bool{
		"<think>DRAFT</think>\nFINAL": true, "DRAFT</think>```json\nFINAL\n```": true, "[THINK]DRAFT[/THINK]FINAL": true,
		"One {fact}: DRAFT. No: FINAL That is all.": true, "<think>DRAFT": false, "<think>DRAFT</think>None.": false,
		`DRAFT {"facts": [{"te`: false,
	} {
		kept := answer{text: fill.Replace(text)}.withoutReasoning()
		if got, err := parseOutput(kept); (err == nil) != valid || valid && (got.facts[0].Text != "final" || strings.Contains(kept, "draft")) {
			t.Errorf("%q gives %q and %v", text, kept, err)
		}
	}
}

func TestTheModelIsAskedAgainWithTheMemoriesNearItsFacts(t *testing.T) {
	h := start(t)
	home := h.put(&pb.PutMemoryRequest{Text: "Lives in Lisbon"})
	texts := []string{"Lives in Oslo"}
	for i := range 2 * maxShown {
		texts = append(texts, h.put(&pb.PutMemoryRequest{Text: fmt.Sprint("Filler ", i)}).Text)
	}
	h.model.Script(func(r modelRequest) (int, string) {
		f := testFact{Text: texts[0], Quote: "We moved to Oslo", Supersedes: shownID(r, home.Text)}
		return http.StatusOK, extracttest.Facts(f)
	})
	h.say("We moved to Oslo")
	h.extract()
	h.want(2, texts...)
	if got := h.spent(); got != 2*extracttest.TokensPerCall {
		t.Errorf("%d tokens are charged", got)
	}
}

func TestTheJobContinuesAfterALongOutage(t *testing.T) {
	h := start(t)
	h.say("I row")
	for _, status := range []int{http.StatusInternalServerError, http.StatusGatewayTimeout, http.StatusRequestTimeout} {
		h.model.Answer(status, "down")
		for range maxFailures {
			_, err := h.sweep(h.job())
			h.WantRefusal(err, graph.Precondition, reasonUnavailable)
		}
	}
	h.model.Script(extracttest.Echo)
	if facts, err := h.sweep(h.job()); facts != 1 || err != nil || h.spent() != extracttest.TokensPerCall {
		t.Errorf("after the outage: %d facts for %d tokens, %v", facts, h.spent(), err)
	}
}

func TestADeletedFactReturnsOnlyIfItIsSaidAnew(t *testing.T) {
	h := start(t)
	h.say("I row")
	txntest.Must(h.memories.Delete(t.Context(), &pb.MemoryRef{Id: h.extract().Memories[0].Id}))(t)
	history := []obj{{"role": "user", "content": "I row"}, {"role": "assistant", "content": "ok"}, {"role": "user", "content": "I swim"}}
	h.record(obj{"session_key": "resent", "input": history, "output": "ok"})
	txntest.Must(h.sweep(h.job()))(t)
	h.want(2, "Said I swim")
	h.record(obj{"session_key": "anew", "input": "I row", "output": "ok"})
	txntest.Must(h.sweep(h.job()))(t)
	h.want(3, "Said I swim", "Said I row")
}

func TestAFlaggedInputBlocksNoOtherSession(t *testing.T) {
	h := start(t)
	h.say("I swear")
	h.record(obj{"session_key": "other", "input": "I row", "output": "ok"})
	h.model.Answer(http.StatusForbidden, "wrong key")
	_, err := h.sweep(h.job())
	h.WantRefusal(err, graph.Precondition, reasonUnavailable)
	h.model.Script(func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, "swear") {
			return http.StatusForbidden, "flagged"
		}
		return extracttest.Echo(r)
	})
	facts, err := h.sweep(h.job())
	h.WantRefusal(err, graph.Precondition, reasonFailed)
	if facts != 1 {
		t.Errorf("got %d facts, want that of the other session", facts)
	}
}
