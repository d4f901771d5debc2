package evaluation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// commitTimeout bounds a change of the budget.
	commitTimeout = 10 * time.Second
	// ordinaryCallTokens is the reservation up to which a call waits for a larger budget, instead of failing as too large.
	ordinaryCallTokens = 16_000
)

// An Account makes model calls within the budget of one tenant.
type Account struct {
	endpoint *Endpoint
	tenant   graph.Tenant
	limit    int64
}

// A Budget has the tokens that a tenant has spent or reserved today, and the count at which an account stops.
type Budget struct{ Used, Limit int64 }

// Host returns the scheme and host of the endpoint, which select its prices.
func (a *Account) Host() string { return a.endpoint.host }

// CheckModel is [Endpoint.CheckModel].
func (a *Account) CheckModel(name string) error { return a.endpoint.CheckModel(name) }

// Budget returns the budget as far as this node has applied the log.
func (a *Account) Budget(ctx context.Context) (Budget, error) {
	st, err := a.endpoint.Engine.OpenSnapshot(txn.ForTenant(ctx, a.tenant))
	if err != nil {
		return Budget{}, err
	}
	defer st.Close()
	st.Now = a.endpoint.Engine.Clock()
	counter, err := budget.Read(st, budget.Evaluation)
	return Budget{Used: counter.Used(), Limit: a.limit}, err
}

// Complete makes one call. A [graph.Error] means that the call was not sent. If its kind is Invalid, the call can never
// be sent.
func (a *Account) Complete(ctx context.Context, r chat.Request) (chat.Reply, error) {
	model, _ := r.Body["model"].(string)
	if err := a.CheckModel(model); err != nil {
		return chat.Reply{}, err
	}
	body, tokens, err := bound(r.Body)
	if err != nil {
		return chat.Reply{}, graph.Invalidf("request", "is not a chat request: %v", err)
	}
	r.Body = body
	r.Adapt = true
	reserved, err := a.reserve(tokens)
	if err != nil {
		return chat.Reply{}, notSent(err)
	}
	if err := ctx.Err(); err != nil {
		a.settle(reserved, 0)
		return chat.Reply{}, notSent(err)
	}
	reply, err := a.endpoint.client.Complete(ctx, r)
	a.settle(reserved, usedTokens(reply, err, tokens))
	return reply, withoutAccountDetails(err)
}

// notSent converts any error into a refusal.
func notSent(err error) error {
	if _, ok := errors.AsType[*graph.Error](err); ok {
		return err
	}
	return fmt.Errorf("%w: %w", &graph.Error{Kind: graph.Precondition, Message: "the model was not called"}, err)
}

func (a *Account) reserve(tokens int64) (reserved budget.Charge, err error) {
	if tokens > max(a.limit, ordinaryCallTokens) {
		return reserved, graph.Invalidf("request", "may use %d tokens, and a whole day allows %d: raise --evaluation-daily-tokens", tokens, a.limit)
	}
	err = a.charge(func(counter budget.Counter) (budget.Charge, error) {
		reserved = budget.Charge{Day: counter.Day, Tokens: tokens}
		if tokens > a.limit-counter.Used() {
			return reserved, a.exhausted(counter.Used(), tokens)
		}
		return reserved, nil
	})
	return reserved, err
}

func (a *Account) exhausted(used, needed int64) error {
	daily := a.endpoint.config.DailyTokens
	state := fmt.Sprintf("%d of %d tokens are used", used, daily)
	if a.limit < daily {
		state += fmt.Sprintf(", and rules stop at %d", a.limit)
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: ReasonBudget, Message: fmt.Sprintf(
		"today's evaluation budget cannot cover a call of up to %d tokens (%s): wait until 00:00 UTC, or raise --evaluation-daily-tokens", needed, state)}
}

// settle replaces a reservation by the tokens that were used. A failure must not lose the answer, so it is only logged.
func (a *Account) settle(reserved budget.Charge, used int64) {
	correction := budget.Charge{Day: reserved.Day, Tokens: used - reserved.Tokens}
	if correction.Tokens == 0 {
		return
	}
	if err := a.charge(func(budget.Counter) (budget.Charge, error) { return correction, nil }); err != nil {
		a.endpoint.Engine.Logger.Warn("an evaluation call stays charged with its reservation", "reserved", reserved.Tokens, "used", used, "error", err)
	}
}

// charge commits a change of the budget. The caller cannot cancel it, because the outcome would be unknown.
func (a *Account) charge(decide func(budget.Counter) (budget.Charge, error)) error {
	ctx, cancel := context.WithTimeout(txn.ForTenant(context.Background(), a.tenant), commitTimeout)
	defer cancel()
	t, err := a.endpoint.Engine.Begin(ctx, nil)
	if err != nil {
		return err
	}
	unlock, err := t.Lock("evaluation budget")
	if err != nil {
		return err
	}
	defer unlock()
	_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		counter, err := budget.Read(st, budget.Evaluation)
		if err != nil {
			return nil, err
		}
		change, err := decide(counter)
		if err != nil {
			return nil, err
		}
		plan := &txn.Plan{Atomic: true}
		return plan, counter.Add(st, plan, change)
	})
	return err
}
