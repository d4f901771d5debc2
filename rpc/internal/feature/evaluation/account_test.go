package evaluation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

type harness struct {
	*txntest.Graph
	t      *testing.T
	config Config
	calls  atomic.Int64
}

func start(t *testing.T, model http.HandlerFunc) *harness {
	t.Parallel()
	h := &harness{Graph: txntest.New(t), t: t}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.calls.Add(1)
		model(w, r)
	}))
	t.Cleanup(server.Close)
	h.config = Config{URL: server.URL, Models: []string{"m"}, Timeout: time.Minute, DailyTokens: 10_000}
	return h
}

// node returns a new endpoint, so that only the graph carries state from one call to the next.
func (h *harness) node() *Endpoint {
	e := txntest.Must(New(h.config))(h.t)
	e.Engine = h.Engine
	h.t.Cleanup(e.Close)
	return e
}

func (h *harness) rules() *Account { return h.node().ForRules(graph.DefaultTenant) }

func (h *harness) console() *Account {
	return txntest.Must(h.node().ForConsole(h.t.Context(), graph.DefaultTenantName))(h.t)
}

func (h *harness) ask(a *Account) error {
	_, err := a.Complete(h.t.Context(), request("m", "Hello"))
	return err
}

func (h *harness) wantUsed(want int64) {
	h.t.Helper()
	if got := txntest.Must(h.console().Budget(h.t.Context()))(h.t).Used; got != want {
		h.t.Errorf("%d tokens are charged, want %d", got, want)
	}
}

// reservation is that of [harness.ask].
const reservation = 705

func request(model, text string) chat.Request {
	messages := []map[string]string{{"role": "user", "content": text}}
	return chat.Request{Body: map[string]any{"model": model, "max_tokens": 500, "messages": messages}}
}

func replying(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

var answer = replying(200, `{"choices": [{"message": {"content": "Hi"}}], "usage": {"prompt_tokens": 20, "completion_tokens": 480}}`)

func TestRulesLeaveATenthAndTheBudgetLastsForADay(t *testing.T) {
	h := start(t, answer)
	exhaust := func(account func() *Account) {
		var err error
		for range 25 {
			err = h.ask(account())
		}
		h.WantRefusal(err, graph.Exhausted, ReasonBudget)
	}
	exhaust(h.rules)
	h.wantUsed(8500)
	exhaust(h.console)
	h.wantUsed(9500)
	h.Now = h.Now.Add(12 * time.Hour)
	if err := h.ask(h.rules()); err != nil {
		t.Fatal(err)
	}
	h.wantUsed(500)
}

func TestCallsInFlightCountAgainstTheBudget(t *testing.T) {
	const callers = 40
	var decided, finished sync.WaitGroup
	decided.Add(callers)
	h := start(t, func(w http.ResponseWriter, r *http.Request) {
		decided.Done()
		decided.Wait()
		answer(w, r)
	})
	for range callers {
		account := h.console()
		finished.Go(func() {
			if err := h.ask(account); err != nil {
				h.WantRefusal(err, graph.Exhausted, ReasonBudget)
				decided.Done()
			}
		})
	}
	finished.Wait()
	h.wantUsed(10_000 / reservation * 500)
}

func TestWhatACallIsCharged(t *testing.T) {
	for name, c := range map[string]struct {
		model http.HandlerFunc
		want  int64
	}{
		"answer":          {answer, 500},
		"thinking":        {replying(200, `{"usage": {"prompt_tokens": 20, "completion_tokens": 5, "total_tokens": 300}}`), 300},
		"no usage":        {replying(200, `{"choices": [{"message": {"content": "Hi"}}]}`), reservation},
		"bad request":     {replying(400, "too long"), 0},
		"wrong key":       {replying(401, "incorrect key sk-secret"), 0},
		"rate limit":      {replying(429, "limit of org-secret"), 0},
		"server error":    {replying(500, ""), 0},
		"gateway timeout": {replying(504, ""), reservation},
		"lost connection": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, reservation},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t, c.model)
			err := h.ask(h.console())
			if _, unsent := errors.AsType[*graph.Error](err); unsent || strings.Contains(fmt.Sprint(err), "secret") {
				t.Errorf("got %v, want a sent call without details of the account", err)
			}
			h.wantUsed(c.want)
		})
	}
}

func TestARefusedCallIsNeitherSentNorCharged(t *testing.T) {
	h := start(t, answer)
	_, err := h.console().Complete(t.Context(), request("other", "Hello"))
	h.WantRefusal(err, graph.Invalid, "model")
	_, err = h.console().Complete(t.Context(), request("m", strings.Repeat("x", ordinaryCallTokens)))
	h.WantRefusal(err, graph.Invalid, "request")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := h.console().Complete(ctx, request("m", "Hello")); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v after a cancellation", err)
	}
	h.config.DailyTokens = 1
	h.WantRefusal(h.ask(h.rules()), graph.Exhausted, ReasonBudget)
	h.config.URL = ""
	h.WantRefusal(h.ask(h.console()), graph.Precondition, ReasonOff)
	h.wantUsed(0)
	if got := h.calls.Load(); got != 0 {
		t.Errorf("%d calls were sent", got)
	}
}

func TestExtractionHasItsOwnCounter(t *testing.T) {
	h := start(t, answer)
	for round := range int64(3) {
		tx := txntest.Must(h.Begin(t.Context(), nil))(t)
		_, err := tx.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
			counter := txntest.Must(budget.Read(st, budget.Extraction))(t)
			if counter.Used() != round*20_000 {
				t.Errorf("round %d: extraction has used %d tokens", round, counter.Used())
			}
			plan := &txn.Plan{}
			return plan, counter.Add(st, plan, budget.Charge{Day: counter.Day, Tokens: 20_000})
		})
		if err := errors.Join(err, h.ask(h.console())); err != nil {
			t.Fatal(err)
		}
	}
	h.wantUsed(1500)
}

func TestEveryCallHasAnOutputLimit(t *testing.T) {
	for text, want := range map[string]int64{
		`{}`:                          defaultOutputTokens,
		`{"max_tokens": -1}`:          defaultOutputTokens,
		`{"max_tokens": null}`:        defaultOutputTokens,
		`{"max_tokens": 1e30}`:        maxOutputTokens,
		`{"max_tokens": 7, "n": 100}`: 7,
		`{"max_tokens": 900, "max_completion_tokens": 9}`: 9,
	} {
		var body map[string]any
		if err := json.Unmarshal([]byte(text), &body); err != nil {
			t.Fatal(err)
		}
		got, tokens, err := bound(body)
		if err != nil || len(got) != 1 || got["max_tokens"] != want || tokens <= want {
			t.Errorf("%s: got %v, %d reserved tokens and %v; want only the limit %d", text, got, tokens, err, want)
		}
	}
}

func TestAnImageIsNotReservedByItsLength(t *testing.T) {
	for _, url := range []string{"https://example.com/a.png", "data:image/png;base64," + strings.Repeat("A", 1<<20)} {
		messages := `[{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "` + url + `"}}]}]`
		_, tokens, err := bound(map[string]any{"max_tokens": 1, "messages": json.RawMessage(messages)})
		if err != nil || tokens < attachmentTokens || tokens > attachmentTokens+500 {
			t.Errorf("%.30s: %d tokens are reserved (%v)", url, tokens, err)
		}
	}
}
