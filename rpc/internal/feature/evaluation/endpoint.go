package evaluation

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// The reasons of refusals.
const (
	ReasonOff    = "EVALUATION_OFF"
	ReasonBudget = "EVALUATION_BUDGET"
)

// An Endpoint is the model endpoint of a node. It is safe for concurrent use. A nil Endpoint has no models.
type Endpoint struct {
	// Engine must be set before an account is opened.
	Engine *txn.Engine
	config Config
	// client is nil if evaluation is off.
	client *chat.Client
	host   string
}

// New returns an endpoint. Without a URL, it refuses every call.
func New(c Config) (*Endpoint, error) {
	if c.URL == "" {
		return &Endpoint{}, nil
	}
	if err := c.Validate(); err != nil {
		return nil, err
	}
	address, err := url.Parse(c.URL)
	if err != nil {
		return nil, err
	}
	client, err := c.newClient()
	return &Endpoint{config: c, client: client, host: address.Scheme + "://" + address.Host}, err
}

// Close closes idle connections.
func (e *Endpoint) Close() {
	if e.client != nil {
		e.client.Close()
	}
}

// Models returns the allowed models, and none if evaluation is off.
func (e *Endpoint) Models() []string {
	if e == nil {
		return nil
	}
	return e.config.Models
}

// CheckModel refuses a model that may not be called.
func (e *Endpoint) CheckModel(name string) error {
	models := e.Models()
	if len(models) == 0 {
		return &graph.Error{Kind: graph.Precondition, Reason: ReasonOff,
			Message: "this node has no evaluation endpoint: start every node with --evaluation-url and --evaluation-models"}
	}
	if !slices.Contains(models, name) {
		return graph.Invalidf("model", "%.80q is not allowed by --evaluation-models; use one of: %s", name, strings.Join(models, ", "))
	}
	return nil
}

// ForRules returns the account of a tenant's rules. It leaves the last tenth of the budget to the console.
func (e *Endpoint) ForRules(tenant graph.Tenant) *Account {
	return &Account{endpoint: e, tenant: tenant, limit: e.config.DailyTokens - e.config.DailyTokens/10}
}

// ForConsole returns the account of a tenant's users.
func (e *Endpoint) ForConsole(ctx context.Context, tenantName string) (*Account, error) {
	tenant, err := e.Engine.TenantNamed(ctx, "tenant", tenantName)
	if err != nil {
		return nil, err
	}
	return &Account{endpoint: e, tenant: graph.Tenant(tenant.Row.Id), limit: e.config.DailyTokens}, nil
}
