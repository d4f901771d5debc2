package extract

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// refuses answers 400 to the requests with a text, and to a low limit of tokens, as a reasoning model does.
func refuses(text string) func(modelRequest) (int, string) {
	return func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, text) || strings.Contains(r.Body, `"max_tokens":16,`) {
			return http.StatusBadRequest, "API key expired, or not"
		}
		return extracttest.Echo(r)
	}
}

func TestARefusedAccountAbandonsNoBatch(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Answer(http.StatusBadRequest, "余额不足")
	j := h.job()
	for range 2 * maxFailures {
		h.wantFailure(graph.Precondition, reasonUnavailable)
		_, err := h.sweep(j)
		h.WantRefusal(err, graph.Precondition, reasonUnavailable)
		if !strings.Contains(err.Error(), "400 Bad Request, also to a request without messages") || h.spent() != 0 {
			t.Fatalf("got %v after %d tokens", err, h.spent())
		}
	}
	h.model.Script(refuses("nothing that is sent"))
	txntest.Must(h.sweep(j))(t)
	h.want(len(h.model.Requests()), "Said I row")
}

func TestAnEndpointWithoutSchemasGetsNone(t *testing.T) {
	h := start(t)
	h.model.Script(refuses("json_schema"))
	j := h.job()
	for _, text := range []string{"I row", "I swim"} {
		h.say(text)
		txntest.Must(h.sweep(j))(t)
	}
	h.want(3, "Said I row", "Said I swim")
}

func TestExtractionLeavesTheTimeFromWhichRetentionCounts(t *testing.T) {
	h := startWithPages(t)
	h.chat("later", nil, "I sold a boat")
	h.extractChat("later")
	updated := func() (times []int64) {
		st := txntest.Must(h.BeginRead(t.Context()))(t)
		defer st.Close()
		for e, err := range st.Graph.Walk(graph.Walk{Type: stored.SessionType}) {
			state, _, stateErr := st.Graph.Session(e.Position)
			times = append(times, txntest.Must(state.Updated, cmp.Or(err, stateErr))(t))
		}
		return times
	}
	before := updated()
	h.model.Answer(http.StatusOK, "no JSON")
	j := h.job()
	_, err := h.sweep(j)
	h.WantRefusal(err, graph.Precondition, reasonFailed)
	h.model.Script(forgetsEvery("boat"))
	if facts, err := j.Sweep(t.Context()); facts != 0 || err != nil {
		t.Errorf("the job did not wait before its retry: %d facts, %v", facts, err)
	}
	for range 2 {
		txntest.Must(h.sweep(j))(t)
	}
	if after := updated(); !slices.Equal(after, before) {
		t.Errorf("the sessions were updated at %v, and then at %v", before, after)
	}
	last := h.model.Requests()[len(h.model.Requests())-1]
	if last.Messages[0].Text != "I sold a boat" {
		t.Errorf("the chat that may restate a fact was not read again: %v", last.Messages)
	}
	h.want(len(h.model.Requests()), "Rows", "Said I sold a boat")
}

func TestAnAbandonedBatchIsNoRecovery(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Script(refuses("I row"))
	j := h.job()
	for i := range maxFailures + 2 {
		_, err := h.sweep(j)
		if len(j.failing) != 1 || i < maxFailures && !strings.HasPrefix(jobfailure.Code(err), "400") {
			t.Fatalf("sweep %d: failing tenants %v, code %q of %v", i, j.failing, jobfailure.Code(err), err)
		}
	}
	h.model.Script(extracttest.Echo)
	h.say("I swim")
	if _, err := h.sweep(j); err != nil || len(j.failing) > 0 {
		t.Errorf("after a successful call: failing tenants %v, %v", j.failing, err)
	}
}

// A oneAtATime model fails every request while it still works on a slow chat, as a proxy does that has waited for it in vain.
type oneAtATime struct {
	isBusy    atomic.Bool
	slowCalls atomic.Int32
}

func (m *oneAtATime) answer(r modelRequest) (int, string) {
	if strings.Contains(r.Body, "essay") && !m.isBusy.Swap(true) {
		m.slowCalls.Add(1)
	}
	if m.isBusy.Load() {
		return http.StatusGatewayTimeout, "no reply in time"
	}
	return extracttest.Echo(r)
}

func TestASlowChatDelaysOnlyItself(t *testing.T) {
	h := start(t)
	model := &oneAtATime{}
	h.model.Script(model.answer)
	h.chat("slow", nil, "Check this essay")
	h.chat("slower", nil, "I wrote this essay")
	h.chat("short", obj{"user": "eve"}, "I row")
	j := h.job()
	sweep := func() error {
		model.isBusy.Store(false)
		_, err := h.sweep(j)
		return err
	}
	for range 3 {
		h.WantRefusal(sweep(), graph.Precondition, reasonUnavailable)
	}
	h.want(len(h.model.Requests()), "Said I row")
	for i := range 2 * maxFailures {
		h.chat(fmt.Sprint("new ", i), obj{"user": "eve"}, fmt.Sprint("I swim ", i))
		_ = sweep() // the slow chats fail until they are abandoned
		if got := len(h.memoriesOf("eve")); got != i+2 {
			t.Fatalf("sweep %d: Eve has %d memories", i, got)
		}
	}
	if err := sweep(); err != nil || h.events[eventBatchAbandoned] != 2 || model.slowCalls.Load() != 2*(1+maxFailures) {
		t.Errorf("got %v and the events %v after %d slow calls", err, h.events, model.slowCalls.Load())
	}
}

func TestAnOutageAbandonsNoSuspect(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Answer(http.StatusGatewayTimeout, "down")
	j := h.job()
	for i := range 2 * maxFailures {
		j.Extractor = h.node() // its circuit breaker is closed
		_, err := h.sweep(j)
		if !txn.HasReason(err, reasonUnavailable) || !strings.HasPrefix(jobfailure.Code(err), "504") {
			t.Fatalf("sweep %d: code %q of %v", i, jobfailure.Code(err), err)
		}
	}
	h.model.Script(extracttest.Echo)
	txntest.Must(h.sweep(j))(t)
	h.want(len(h.model.Requests()), "Said I row")
}
