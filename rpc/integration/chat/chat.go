// Package chat calls an OpenAI-compatible chat endpoint, for extraction and for the commands that call a model.
//
// It repeats only a request that was refused for its form, and so cost nothing: its callers count every paid attempt before it is
// made. It never drops or raises the token limit, and executes no tool.
package chat

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// A Request is one call of a model.
type Request struct {
	// Body has the members of the JSON body. A json.RawMessage keeps the order of its own members.
	Body map[string]any
	// Adapt repeats a refused request in the form that the refusal asks for: without a sampling setting, with the token limit
	// under its other name, with Gemini's placeholder signature, or through the Responses API. The client remembers what worked.
	Adapt bool
	// SkipBreaker keeps a failure from counting towards the circuit breaker, for a caller that has its own limit.
	SkipBreaker bool
	// KeepTemperature keeps the temperature until it is refused. Otherwise Adapt drops it as soon as max_tokens is refused.
	KeepTemperature bool
	// OptionalFormat lets Adapt drop response_format, for a caller whose prompt states the format and who checks the answer.
	OptionalFormat bool
}

// A Client calls one endpoint. It is safe for concurrent use.
type Client struct {
	host                *outbound.Client
	path, responsesPath string
	// deployment is the deployment name in an Azure URL. The Responses API takes it as the model, not in the path.
	deployment string
	changes    changeCache
}

var azureDeployment = regexp.MustCompile(`^(.*/openai)/deployments/([\w.-]+)$`)

// New returns a client of an endpoint that the user or the operator has named, and that may be in a private network.
func New(c outbound.Config) (*Client, error) {
	c.PrivateNetworks = true
	c.Retries = -1
	c.Retryable = func(status int) bool { return status != http.StatusInternalServerError }
	c, path := c.ForModel("/chat/completions")
	client := &Client{path: path, responsesPath: strings.Replace(path, "/chat/completions", "/responses", 1)}
	if parts := azureDeployment.FindStringSubmatch(c.URL); parts != nil {
		c.URL = parts[1]
		client.deployment = parts[2]
		client.path = "/deployments/" + client.deployment + path
	}
	var err error
	client.host, err = outbound.New(c)
	if err != nil {
		return nil, err
	}
	return client, nil
}

// Close closes the idle connections.
func (c *Client) Close() { c.host.Close() }

// Complete makes one call. With an error, it also returns what could be read of the reply.
func (c *Client) Complete(ctx context.Context, r Request) (Reply, error) {
	a := &adaptation{Request: r}
	if r.Adapt {
		c.changes.load(a)
	}
	var previous error
	for { // each round adds one of allChanges
		reply, refusal, err := c.send(ctx, a)
		if err == nil {
			c.changes.store(a)
			return reply, nil
		}
		s, ok := errors.AsType[*outbound.StatusError](err)
		notFound := ok && s.Status == http.StatusNotFound
		if notFound && previous != nil && a.has(useResponses) {
			return reply, fmt.Errorf("%w; the Responses API answered 404", previous)
		}
		refused := IsBadRequest(err) || notFound
		mayAdapt := r.Adapt && refused && reply.Tokens == nil
		if !mayAdapt || !a.learn(refusal) && !a.learnFormat(refusal, notFound) {
			return reply, err
		}
		previous = err
	}
}

// send makes one request. refusal is the whole text of the endpoint's error, of which err has the beginning.
func (c *Client) send(ctx context.Context, a *adaptation) (reply Reply, refusal string, err error) {
	post := outbound.Request{Operation: "complete", Method: http.MethodPost, Path: c.path, Try: a.SkipBreaker}
	post.OnRefusal = func(body string) { refusal = body }
	body, reply := a.apply()
	var received struct {
		replyBody
		responsesBody
	}
	var into any = &received.replyBody
	if a.has(useResponses) {
		body, err = responsesRequest(body, &reply)
		if err != nil {
			return reply, "", &outbound.StatusError{Status: http.StatusBadRequest, Text: "the model needs the Responses API: " + err.Error()}
		}
		if c.deployment != "" {
			body["model"] = c.deployment
		}
		post.Path = c.responsesPath
		into = &received
	}
	err = c.host.JSON(ctx, post, body, into)
	received.replyBody.read(&reply)
	received.responsesBody.read(&reply)
	if status, text := received.failure(); err == nil && status != 0 {
		return reply, text, c.host.ErrorInReply(post, status, text)
	}
	return reply, refusal, err
}

// IsBadRequest reports whether an endpoint refused a call as invalid. The cause may be its content, or the account: Gemini
// answers 400 to an expired key, and Anthropic to an empty balance. Only a call without that content tells them apart.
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
