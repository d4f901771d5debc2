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

// How a host that fails is treated.
const (
	// The first repetition comes after a random part of firstPause; each further one may take twice as long, up to maxPause.
	firstPause = 500 * time.Millisecond
	maxPause   = 30 * time.Second
	// After maxFailures attempts in a row that have failed nothing is sent for openFor; then one call tries.
	maxFailures = 5
	openFor     = 30 * time.Second
)

// Config says whom to call and how. Only URL must be set.
type Config struct {
	// Name is what errors call the host: registry.
	Name string
	// URL is what paths are put behind, as https://registry.example.org/v2.
	URL string
	Key Key
	// KeyHeader names the header that carries the key as it is. By default the key is a bearer token.
	KeyHeader string
	// PrivateNetworks allows loopback and private addresses, including over plain HTTP. Set it only for hosts that the
	// operator configures; otherwise it permits server-side request forgery.
	PrivateNetworks bool
	// Timeout bounds an attempt until its reply is read.
	Timeout time.Duration
	// Retries is how often a call is repeated at most, below 0 never.
	Retries int
	// Retryable, if set, narrows the HTTP statuses that a [Client] retries. The others do not count as failures for
	// the circuit breaker.
	Retryable func(status int) bool
	// MaxCalls is how many are under way at once; more wait.
	MaxCalls int
	// MaxReplyBytes bounds a reply, unpacked.
	MaxReplyBytes int64
	// RootCAs are whom to trust, nil for whom the machine trusts.
	RootCAs *x509.CertPool
	// OnAttempt is called for each attempt. It must not block.
	OnAttempt func(Attempt)
	// Transport takes the place of the network in tests, and with it of all rules about addresses.
	Transport http.RoundTripper
}

// Attempt is one request that was sent, or would have been if the host were not left in peace.
type Attempt struct {
	Operation string
	// Status is that of the reply, 0 when there was none.
	Status int
	Took   time.Duration
	Err    error
}

// Request is a call to be made.
type Request struct {
	// Operation names it in errors and metrics: register_session.
	Operation string
	Method    string
	// Path begins with a slash; what comes from others in it has passed url.PathEscape.
	Path   string
	Header http.Header
	// IdempotencyKey is sent as Idempotency-Key. A POST is only repeated when it has one.
	IdempotencyKey string
	// Body opens the body anew for each attempt; nil for none. Size is its length, 0 when that is not known.
	Body func() (io.Reader, error)
	Size int64
	// Read is given the body of a success, anew for each attempt that comes so far; nil drops it.
	Read func(io.Reader) error
	// Large gives more time for what is moved: Timeout is then for what stands still.
	Large bool
	// Try is for a call that has another way when it fails: it is made once, and its failure is not held against the host.
	Try bool
	// OnRefusal, if set, gets up to 16 KiB of a reply that is no success, without the key. A [StatusError] has less of it.
	OnRefusal func(body string)
}

// Client calls one host.
type Client struct {
	config   Config
	base     string
	http     *http.Client
	calls    chan struct{}
	breaker  *gobreaker.CircuitBreaker[int]
	throttle throttle
	last     lastFailure
}

// New creates a client without connecting.
func New(c Config) (*Client, error) {
	base, err := url.Parse(c.URL)
	switch {
	case err != nil: // the error has the text, in which a key may be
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
		// A redirect would take key and body elsewhere, and makes a GET of a POST, whose success would then mean nothing.
		http: &http.Client{Transport: c.Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		breaker: gobreaker.NewCircuitBreaker[int](gobreaker.Settings{
			Timeout: openFor, ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= maxFailures },
			IsSuccessful: func(err error) bool { return alive(err) || c.final(err) }, IsExcluded: isOurs,
		}),
	}, nil
}

func orDefault[T int | int64 | time.Duration](value, normal T) T {
	if value == 0 {
		return normal
	}
	return value
}

// Open reports whether calls currently fail with [ErrOpen].
func (c *Client) Open() bool {
	return c.breaker.State() == gobreaker.StateOpen || errors.Is(c.throttle.current(), ErrOpen)
}

// Close closes the connections that no call uses.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Do makes a call and retries transient failures. [Refused] identifies permanent errors.
func (c *Client) Do(ctx context.Context, r Request) error {
	for repeated := 0; ; repeated++ {
		err := c.attempt(ctx, r)
		if err == nil {
			return nil
		}
		pause, again := pause(repeated, err)
		again = again && r.repeatable() && !c.config.final(err)
		if !again || repeated >= c.config.Retries || !inTime(ctx, pause) || wait(ctx, pause) != nil {
			return fmt.Errorf("%s: %s: %w", c.config.Name, r.Operation, err)
		}
	}
}

// repeatable says whether doing it twice is the same as doing it once.
func (r *Request) repeatable() bool {
	return r.IdempotencyKey != "" || r.Method != http.MethodPost && r.Method != http.MethodPatch
}

// pause is how long to wait before the next attempt, if that makes sense. It is random, so that many who have failed together do not
// come back together; a host that asks for longer gets it, or is left alone.
func pause(repeated int, err error) (time.Duration, bool) {
	length := rand.N(min(maxPause, firstPause<<min(repeated, 16)))
	if s, ok := errors.AsType[*StatusError](err); ok {
		length = max(length, s.RetryAfter)
	}
	return length, passing(err) && length <= maxPause
}

func inTime(ctx context.Context, pause time.Duration) bool {
	end, bounded := ctx.Deadline()
	return !bounded || time.Until(end) > pause
}

// attempt sends the request once, unless the circuit breaker or a Retry-After delay prevents it.
func (c *Client) attempt(ctx context.Context, r Request) error {
	select {
	case c.calls <- struct{}{}:
		defer func() { <-c.calls }()
	case <-ctx.Done():
		return ours{context.Cause(ctx)}
	}
	if err := c.throttle.await(ctx); err != nil { // after the queue, where a call may have waited for long
		return ours{c.last.explain(err)}
	}
	began, status := time.Now(), 0
	_, err := c.breaker.Execute(func() (_ int, err error) {
		if status, err = c.send(ctx, r); err != nil && r.Try {
			err = ours{err}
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
	ctx, pace, cancel := c.bound(caller, r)
	defer cancel()
	req, err := c.request(ctx, r, pace)
	if err != nil {
		return 0, ours{err}
	}
	res, err := c.http.Do(req)
	if err != nil {
		return 0, c.unanswered(caller, err)
	}
	c.throttle.observe(res)
	body := &reply{body: res.Body, left: c.config.MaxReplyBytes}
	defer body.finish()
	if res.StatusCode/100 != 2 {
		return res.StatusCode, c.refusal(r, res, body)
	}
	if r.Read == nil {
		return res.StatusCode, nil
	}
	err = r.Read(pace.of(body))
	switch {
	case body.err != nil: // whatever the reader made of it
		return res.StatusCode, c.unanswered(caller, fmt.Errorf("reading the reply: %w", body.err))
	case err != nil:
		return res.StatusCode, ours{fmt.Errorf("reading the reply: %w", err)}
	}
	return res.StatusCode, nil
}

// request makes what is sent.
func (c *Client) request(ctx context.Context, r Request, pace *pace) (*http.Request, error) {
	var body io.Reader
	if r.Body != nil {
		var err error
		if body, err = r.Body(); err != nil {
			return nil, fmt.Errorf("opening the body: %w", err)
		}
		body = pace.of(body)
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

// unanswered distinguishes the caller's cancellation from an unresponsive host.
func (c *Client) unanswered(caller context.Context, err error) error {
	if caller.Err() != nil {
		return ours{context.Cause(caller)}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w within %s", ErrTimeout, c.config.Timeout)
	}
	return withoutURL(err)
}

// withoutURL drops the URL from an error of net/http: it has ids of people's sessions in it.
func withoutURL(err error) error {
	if with, ok := errors.AsType[*url.Error](err); ok {
		return with.Err
	}
	return err
}
