package registry

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// Session is a session as a registry knows it.
type Session struct {
	SessionID string            `json:"session_id"`
	ModelID   string            `json:"model_id"`
	Metadata  map[string]string `json:"metadata"`
}

// Usage is the usage of one response in a report, or of a whole session in a query result.
type Usage struct {
	SessionID        string `json:"session_id"`
	PromptTokens     int64  `json:"prompt_tokens"`
	CompletionTokens int64  `json:"completion_tokens"`
	TotalTokens      int64  `json:"total_tokens"`
}

// Model is a registry's description of a model.
type Model struct {
	ModelID    string     `json:"model_id"`
	Version    string     `json:"version"`
	Provider   string     `json:"provider"`
	Parameters Parameters `json:"parameters"`
	// CreatedAt is kept verbatim, because not every registry uses RFC 3339.
	CreatedAt any `json:"created_at,omitempty"`
}

// Parameters are the defaults of a model. A nil field was not reported.
type Parameters struct {
	Temperature      *float64 `json:"temperature,omitempty"`
	MaxTokens        *int64   `json:"max_tokens,omitempty"`
	TopP             *float64 `json:"top_p,omitempty"`
	FrequencyPenalty *float64 `json:"frequency_penalty,omitempty"`
	PresencePenalty  *float64 `json:"presence_penalty,omitempty"`
}

// Client calls one registry. Session ids and idempotency keys get the prefix of the context's tenant.
type Client struct {
	host *outbound.Client

	mu     sync.Mutex
	models models // guarded by mu
}

// NewClient creates a client for the registry at c.URL without connecting. The operator configures that URL, so it may
// be in a private network.
func NewClient(c outbound.Config) (*Client, error) {
	c.Name, c.PrivateNetworks = "registry", true
	host, err := outbound.New(c)
	if err != nil {
		return nil, err
	}
	return &Client{host: host}, nil
}

// Close closes the connections that no call uses.
func (c *Client) Close() { c.host.Close() }

// Open reports whether the circuit breaker is open.
func (c *Client) Open() bool { return c.host.Open() }

// Health checks the registry's health.
func (c *Client) Health(ctx context.Context) error {
	return c.host.Do(ctx, outbound.Request{Operation: "health", Method: http.MethodGet, Path: "/health"})
}

// RegisterSession registers a session. It is idempotent.
func (c *Client) RegisterSession(ctx context.Context, s Session) error {
	if s.Metadata == nil {
		s.Metadata = map[string]string{} // some registries want the field to be an object
	}
	r := outbound.Request{Operation: "register_session", Method: http.MethodPost, Path: "/api/v1/sessions", IdempotencyKey: tenantctx.Prefix(ctx) + "session-" + s.SessionID}
	s.SessionID = tenantctx.Prefix(ctx) + s.SessionID
	return c.host.JSON(ctx, r, s, nil)
}

// ForgetSession deletes a session from the registry, and reports whether the registry supports that. Third-party
// registries may lack the route.
func (c *Client) ForgetSession(ctx context.Context, id string) (can bool, err error) {
	err = c.host.Do(ctx, outbound.Request{Operation: "forget_session", Method: http.MethodDelete, Path: "/api/v1/sessions/" + url.PathEscape(tenantctx.Prefix(ctx)+id)})
	if hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) {
		if err = c.confirm(ctx, err); err == nil {
			return false, nil
		}
	}
	return true, err
}

// confirm returns nil if a response that denies a route or a resource came from the registry. A proxy without a backend
// sends the same response, but fails the health check. The error does not wrap the response, so no caller acts on it.
func (c *Client) confirm(ctx context.Context, response error) error {
	err := c.Health(ctx)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.New(response.Error() + "; this may be the response of a proxy, because the health check failed: " + err.Error())
}

// confirmNotFound returns err, but replaces a 404 that may not have come from the registry.
func (c *Client) confirmNotFound(ctx context.Context, err error) error {
	if hasStatus(err, http.StatusNotFound) {
		return cmp.Or(c.confirm(ctx, err), err)
	}
	return err
}

// ReportUsage reports the tokens of a response, at least once. The registry must deduplicate by Idempotency-Key.
func (c *Client) ReportUsage(ctx context.Context, responseID string, u Usage) error {
	r := outbound.Request{Operation: "report_usage", Method: http.MethodPost, Path: "/api/v1/usage", IdempotencyKey: tenantctx.Prefix(ctx) + "usage-" + responseID}
	u.SessionID = tenantctx.Prefix(ctx) + u.SessionID
	return c.host.JSON(ctx, r, u, nil)
}

// Usage returns the usage of a session.
func (c *Client) Usage(ctx context.Context, sessionID string) (Usage, error) {
	var u Usage
	r := outbound.Request{Operation: "get_usage", Method: http.MethodGet, Path: "/api/v1/usage/" + url.PathEscape(tenantctx.Prefix(ctx)+sessionID)}
	err := c.confirmNotFound(ctx, c.host.JSON(ctx, r, nil, &u))
	return u, err
}

func hasStatus(err error, statuses ...int) bool {
	s, ok := errors.AsType[*outbound.StatusError](err)
	return ok && slices.Contains(statuses, s.Status)
}
