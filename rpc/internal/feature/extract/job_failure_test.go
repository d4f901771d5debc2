package extract

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

func TestAnAbandonedBatchIsNoRecovery(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Answer(http.StatusBadRequest, "unknown model")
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
