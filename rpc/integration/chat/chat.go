// Package chat calls an OpenAI-compatible chat endpoint, for extraction and for the commands that call a model.
//
// It does not retry a failure, because its callers count every attempt before it is made. It executes no tool.
package chat

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// A Request is one call of a model.
type Request struct {
	// Body has the members of the JSON body. A json.RawMessage keeps the order of its own members.
	Body map[string]any
	// Adapt renames max_tokens and drops the temperature if the model refuses them, as OpenAI's reasoning models do.
	Adapt bool
	// SkipBreaker keeps a failure from counting towards the circuit breaker, for a caller that has its own limit.
	SkipBreaker bool
}

// A Client calls one endpoint. It is safe for concurrent use.
type Client struct {
	host *outbound.Client
	path string
	// reasoning has the names of the models that have refused max_tokens or a temperature.
	reasoning sync.Map
}

// New returns a client of an endpoint that the user or the operator has named, and that may be in a private network.
func New(c outbound.Config) (*Client, error) {
	c.PrivateNetworks = true
	c.Retries = -1
	c.Retryable = func(status int) bool { return status != http.StatusInternalServerError }
	c, path := c.ForModel("/chat/completions")
	host, err := outbound.New(c)
	if err != nil {
		return nil, err
	}
	return &Client{host: host, path: path}, nil
}

// Close closes the idle connections.
func (c *Client) Close() { c.host.Close() }

// Complete makes one call. Beside an error, it returns what could be read of the reply.
func (c *Client) Complete(ctx context.Context, r Request) (Reply, error) {
	model, _ := r.Body["model"].(string)
	if _, reasoning := c.reasoning.Load(model); reasoning && r.Adapt {
		r.Body = forReasoning(r.Body)
		r.Adapt = false
	}
	var body replyBody
	post := outbound.Request{Operation: "complete", Method: http.MethodPost, Path: c.path, Try: r.SkipBreaker}
	err := c.host.JSON(ctx, post, r.Body, &body)
	if r.Adapt && refusesSampling(err) {
		c.reasoning.Store(model, true)
		return c.Complete(ctx, r)
	}
	return body.reply(), err
}

func refusesSampling(err error) bool {
	s, ok := errors.AsType[*outbound.StatusError](err)
	if !ok || s.Status != http.StatusBadRequest {
		return false
	}
	return strings.Contains(s.Text, "'max_completion_tokens'") || strings.Contains(s.Text, "'temperature'")
}

// forReasoning adapts a body. It is not the default, because Ollama knows only max_tokens.
func forReasoning(body map[string]any) map[string]any {
	body = maps.Clone(body)
	if limit, ok := body["max_tokens"]; ok {
		body["max_completion_tokens"] = limit
	}
	delete(body, "max_tokens")
	delete(body, "temperature")
	return body
}

// IsBadRequest reports whether a working endpoint refused a call for its content.
func IsBadRequest(err error) bool {
	s, ok := errors.AsType[*outbound.StatusError](err)
	if !ok || IsOutage(err) {
		return false
	}
	return s.Status/100 == 4 && s.Status != http.StatusRequestTimeout
}

// IsOutage reports whether a call failed before a model saw it, for a reason that has nothing to do with its text.
func IsOutage(err error) bool {
	if s, ok := errors.AsType[*outbound.StatusError](err); ok {
		return s.Status/100 == 3 || slices.Contains([]int{
			http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusNotFound,
			http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		}, s.Status)
	}
	op, isNetwork := errors.AsType[*net.OpError](err)
	_, isName := errors.AsType[*net.DNSError](err)
	_, isCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	isDial := isNetwork && (op.Op == "dial" || op.Op == "proxyconnect")
	unreachable := isDial || isName || isCertificate
	return unreachable || errors.Is(err, outbound.ErrOpen) || errors.Is(err, outbound.ErrForbidden)
}
