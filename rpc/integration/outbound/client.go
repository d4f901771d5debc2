package outbound

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sony/gobreaker/v2"
)

// Defaults of a [Config].
const (
	DefaultTimeout       = 30 * time.Second
	DefaultRetries       = 3
	DefaultMaxCalls      = 8
	DefaultMaxReplyBytes = 1 << 20
)

// Retry and circuit breaker settings.
const (
	// The backoff before a retry is random, up to a limit that starts at initialBackoff and doubles up to maxBackoff.
	initialBackoff = 500 * time.Millisecond
	maxBackoff     = 30 * time.Second
	// After maxFailures consecutive failed attempts the circuit breaker opens for breakerOpenTime. Then one call probes the
	// host.
	maxFailures     = 5
	breakerOpenTime = 30 * time.Second
)

// Config configures a client. Only URL is required.
type Config struct {
	// Name identifies the host in errors, such as "registry".
	Name string
	// URL is the base to which request paths are appended, such as https://registry.example.org/v2.
	URL string
	Key Key
	// KeyHeader names the header that carries the key as it is. By default the key is a bearer token.
	KeyHeader string
	// PrivateNetworks allows loopback and private addresses, including over plain HTTP. Set it only for hosts that the
	// operator configures; otherwise it permits server-side request forgery.
	PrivateNetworks bool
	// Timeout limits one attempt, including reading the response.
	Timeout time.Duration
	// Retries is the maximum number of retries of a call. A negative value disables them.
	Retries int
	// Retryable, if set, narrows the HTTP statuses that a [Client] retries. The others do not count as failures for
	// the circuit breaker.
	Retryable func(status int) bool
	// MaxCalls limits concurrent requests. Further calls wait.
	MaxCalls int
	// MaxReplyBytes limits a response body after decompression.
	MaxReplyBytes int64
	// RootCAs are the trusted certificate authorities. Nil means those of the system.
	RootCAs *x509.CertPool
	// OnAttempt is called for each attempt. It must not block.
	OnAttempt func(Attempt)
	// Transport replaces the network in tests. The address rules then do not apply.
	Transport http.RoundTripper
}

// Attempt is one request that was sent, or that the circuit breaker rejected.
type Attempt struct {
	Operation string
	// Status is the HTTP status, or 0 if there was no response.
	Status int
	Took   time.Duration
	Err    error
}

// Request describes a call.
type Request struct {
	// Operation names the call in errors and metrics, such as register_session.
	Operation string
	Method    string
	// Path begins with a slash. The caller must escape untrusted segments with url.PathEscape.
	Path   string
	Header http.Header
	// IdempotencyKey is sent as Idempotency-Key. A POST or PATCH is retried only if it has one.
	IdempotencyKey string
	// Body opens the request body, once per attempt; nil for none. Size is its length, or 0 if that is unknown.
	Body func() (io.Reader, error)
	Size int64
	// Read receives the body of each 2xx response, so it may be called again after a retry. Nil discards the body.
	Read func(io.Reader) error
	// Large extends the deadline of an attempt, which starts at Timeout, for each byte that is transferred.
	Large bool
	// Try is for a call that has a fallback: a failed request is not retried, and does not count for the circuit breaker.
	Try bool
	// OnRefusal, if set, receives up to 16 KiB of a non-2xx response, with the key redacted. A [StatusError] keeps less.
	OnRefusal func(body string)
}

// Client calls one host.
type Client struct {
	config   Config
	base     string
	http     *http.Client
	calls    chan struct{}
	breaker  *gobreaker.CircuitBreaker[int]
	throttle Throttle
	last     lastFailure
}

// New creates a client without connecting.
func New(c Config) (*Client, error) {
	base, err := url.Parse(c.URL)
	switch {
	case err != nil: // the error quotes the URL, which may contain a key
		return nil, fmt.Errorf("%s: invalid URL", c.Name)
	case base.Scheme != "http" && base.Scheme != "https", base.Host == "":
		return nil, fmt.Errorf("%s: the URL must have the form https://host or http://host:port/path", c.Name)
	case base.User != nil, base.RawQuery != "", base.Fragment != "":
		return nil, fmt.Errorf("%s: the URL must have no user, password, query or fragment: the key is configured separately", c.Name)
	}
	c.Timeout = orDefault(c.Timeout, DefaultTimeout)
	c.Retries = orDefault(c.Retries, DefaultRetries)
	c.MaxCalls = orDefault(c.MaxCalls, DefaultMaxCalls)
	c.MaxReplyBytes = orDefault(c.MaxReplyBytes, DefaultMaxReplyBytes)
	if c.OnAttempt == nil {
		c.OnAttempt = func(Attempt) {}
	}
	if c.Transport == nil {
		c.Transport = c.transport(base.Scheme == "http")
	}
	return &Client{
		config: c, base: strings.TrimRight(base.String(), "/"), calls: make(chan struct{}, c.MaxCalls),
		// A redirect would send the key and the body elsewhere, and can turn a POST into a GET, whose success would mean
		// nothing.
		http: &http.Client{Transport: c.Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		breaker: gobreaker.NewCircuitBreaker[int](gobreaker.Settings{
			Timeout: breakerOpenTime, ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= maxFailures },
			IsSuccessful: func(err error) bool { return hostIsUp(err) || c.final(err) }, IsExcluded: isLocal,
		}),
	}, nil
}

func orDefault[T int | int64 | time.Duration](value, fallback T) T {
	if value == 0 {
		return fallback
	}
	return value
}

// Open reports whether calls currently fail with [ErrOpen].
func (c *Client) Open() bool {
	return c.breaker.State() == gobreaker.StateOpen || errors.Is(c.throttle.current(), ErrOpen)
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Do makes a call and retries transient failures. [Refused] identifies permanent errors.
func (c *Client) Do(ctx context.Context, r Request) error {
	for retries := 0; ; retries++ {
		err := c.attempt(ctx, r)
		if err == nil {
			return nil
		}
		delay, retry := backoff(retries, err)
		retry = retry && r.idempotent() && !c.config.final(err)
		isWithinLimits := retries < c.config.Retries && endsBeforeDeadline(ctx, delay)
		if !retry || !isWithinLimits || wait(ctx, delay) != nil {
			return fmt.Errorf("%s: %s: %w", c.config.Name, r.Operation, err)
		}
	}
}

// idempotent reports whether sending the request twice has the same effect as sending it once.
func (r *Request) idempotent() bool {
	return r.IdempotencyKey != "" || r.Method != http.MethodPost && r.Method != http.MethodPatch
}

// backoff returns the delay before the next attempt, and whether to retry. The delay is random, so that clients that failed
// together do not retry together. A longer Retry-After takes precedence; one above maxBackoff ends the retries.
func backoff(retries int, err error) (time.Duration, bool) {
	delay := rand.N(min(maxBackoff, initialBackoff<<min(retries, 16)))
	if s, ok := errors.AsType[*StatusError](err); ok {
		delay = max(delay, s.RetryAfter)
	}
	return delay, isTransient(err) && delay <= maxBackoff
}

func endsBeforeDeadline(ctx context.Context, delay time.Duration) bool {
	end, bounded := ctx.Deadline()
	return !bounded || time.Until(end) > delay
}

// attempt sends the request once, unless the circuit breaker or a Retry-After delay prevents it.
func (c *Client) attempt(ctx context.Context, r Request) error {
	select {
	case c.calls <- struct{}{}:
		defer func() { <-c.calls }()
	case <-ctx.Done():
		return localError{context.Cause(ctx)}
	}
	if err := c.throttle.Await(ctx); err != nil { // after the queue, where a call may have waited for long
		return localError{c.last.explain(err)}
	}
	began, status := time.Now(), 0
	_, err := c.breaker.Execute(func() (_ int, err error) {
		if status, err = c.send(ctx, r); err != nil && r.Try {
			err = localError{err}
		}
		c.last.observe(err)
		return status, err
	})
	if errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) {
		err = c.last.explain(ErrOpen)
	}
	c.config.OnAttempt(Attempt{r.Operation, status, time.Since(began), err})
	return err
}

func (c *Client) send(caller context.Context, r Request) (status int, err error) {
	ctx, deadline, cancel := c.attemptContext(caller, r)
	defer cancel()
	req, err := c.request(ctx, r, deadline)
	if err != nil {
		return 0, localError{err}
	}
	res, err := c.http.Do(req)
	if err != nil {
		return 0, c.noResponseError(caller, err)
	}
	c.throttle.Observe(res)
	body := &reply{body: res.Body, left: c.config.MaxReplyBytes}
	defer body.finish()
	if res.StatusCode/100 != 2 {
		return res.StatusCode, c.statusError(r, res, body)
	}
	if r.Read == nil {
		return res.StatusCode, nil
	}
	err = r.Read(deadline.track(body))
	switch {
	case body.err != nil: // takes precedence over the error of r.Read
		return res.StatusCode, c.noResponseError(caller, fmt.Errorf("reading the reply: %w", body.err))
	case err != nil:
		return res.StatusCode, localError{fmt.Errorf("reading the reply: %w", err)}
	}
	return res.StatusCode, nil
}

// request builds the HTTP request of one attempt.
func (c *Client) request(ctx context.Context, r Request, deadline *transferDeadline) (*http.Request, error) {
	var body io.Reader
	if r.Body != nil {
		var err error
		if body, err = r.Body(); err != nil {
			return nil, fmt.Errorf("opening the body: %w", err)
		}
		body = deadline.track(body)
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, c.base+r.Path, body)
	if err != nil {
		return nil, withoutURL(err)
	}
	if r.Size > 0 {
		req.ContentLength = r.Size
	}
	maps.Copy(req.Header, r.Header)
	req.Header.Set("User-Agent", "memory-graph")
	if r.IdempotencyKey != "" {
		req.Header.Set("Idempotency-Key", r.IdempotencyKey)
	}
	switch k := c.config.Key; {
	case k.IsZero():
	case c.config.KeyHeader != "":
		req.Header.Set(c.config.KeyHeader, *k.text)
	default:
		req.Header.Set("Authorization", "Bearer "+*k.text)
	}
	return req, nil
}

// noResponseError distinguishes the caller's cancellation from an unresponsive host.
func (c *Client) noResponseError(caller context.Context, err error) error {
	if caller.Err() != nil {
		return localError{context.Cause(caller)}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w within %s", ErrTimeout, c.config.Timeout)
	}
	return withoutURL(err)
}

// withoutURL removes the URL from an error of net/http, because it may contain session ids.
func withoutURL(err error) error {
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return urlErr.Err
	}
	return err
}
