package extract

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func TestCuesBecomeMetadataAndNeverCostAFact(t *testing.T) {
	h := start(t)
	h.say("I have a cat")
	cases := []struct {
		cues, basic         any
		wantCues, wantBasic string
	}{
		{" pets, plants ", true, "pets, plants", "true"},
		{nil, nil, "", ""},
		{"", false, "", ""},
		{[]string{"pets"}, "yes", "", ""},
		{7, obj{}, "", ""},
		{strings.Repeat("界", 10_000), 1, strings.Repeat("界", maxFactBytes/3), ""},
	}
	var facts []testFact
	for i, c := range cases {
		facts = append(facts, testFact{Text: fmt.Sprint("Fact ", i), Quote: "I have a cat", Cues: c.cues, Basic: c.basic})
	}
	h.model.Answer(http.StatusOK, extracttest.Facts(facts...))
	reply := h.extract()
	if len(reply.Memories) != len(cases) {
		t.Fatalf("got %v", reply)
	}
	for i, c := range cases {
		got := reply.Memories[i].Metadata
		if got[stored.CuesMetadata] != c.wantCues || got[stored.BasicMetadata] != c.wantBasic {
			t.Errorf("fact %d has %v, want the cues %q and basic %q", i, got, c.wantCues, c.wantBasic)
		}
	}
}

func TestAnAnswerThatIsCutOffIsAskedForWithoutCues(t *testing.T) {
	h := start(t)
	h.config.DailyTokens = 1
	h.say("I row")
	h.model.Script(func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, "cues") {
			return http.StatusOK, `{"facts": [{"text": "Row` + extracttest.CutOff
		}
		return extracttest.Echo(r)
	})
	if reply := h.extract(); !hasWarning(reply, "without cues") {
		t.Errorf("got %v", reply)
	}
	h.want(2, "Said I row")
}

func TestTheLastAttemptAsksForNoCues(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Script(func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, "cues") {
			return http.StatusBadRequest, "the request exceeds the context"
		}
		return extracttest.Echo(r)
	})
	for range maxFailures - 1 {
		h.wantFailure(graph.Precondition, reasonFailed)
	}
	h.extract()
	h.want(3*maxFailures-2, "Said I row") // each refused call was also sent without a schema, and followed by a probe
}
