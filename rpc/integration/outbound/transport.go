package outbound

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/sony/gobreaker/v2"
)

// Transport is for clients that build and retry their own requests, such as the S3 client. It has the address rules, the
// connection limits, the circuit breaker and the errors of a [Client].
type Transport struct {
	last     lastFailure
	config   Config
	next     http.RoundTripper
	breaker  *gobreaker.TwoStepCircuitBreaker[any]
	throttle Throttle
}

// NewTransport creates a transport for the host of c.URL. Timeout is how long a connection may stall.
func NewTransport(c Config) (*Transport, error) {
	base, err := url.Parse(c.URL)
	isHTTP := err == nil && (base.Scheme == "http" || base.Scheme == "https")
	if !isHTTP || base.Host == "" { // err quotes the URL, which may contain a key
		return nil, fmt.Errorf("%s: the URL must have the form https://host or http://host:port", c.Name)
	}
	c.Timeout, c.MaxCalls = orDefault(c.Timeout, DefaultTimeout), orDefault(c.MaxCalls, DefaultMaxCalls)
	if c.OnAttempt == nil {
		c.OnAttempt = func(Attempt) {}
	}
	t := &Transport{config: c, next: c.Transport, breaker: gobreaker.NewTwoStepCircuitBreaker[any](gobreaker.Settings{
		Timeout: breakerOpenTime, ReadyToTrip: func(n gobreaker.Counts) bool { return n.ConsecutiveFailures >= maxFailures },
		IsSuccessful: hostIsUp, IsExcluded: isLocal,
	})}
	if t.next == nil {
		pool := c.transport(base.Scheme == "http")
		pool.MaxConnsPerHost, pool.ResponseHeaderTimeout = c.MaxCalls, c.Timeout
		dial := pool.DialContext
		pool.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &stallTimeoutConn{conn, c.Timeout}, nil
		}
		t.next = pool
	}
	return t, nil
}

// RoundTrip sends a request, unless the circuit breaker or a Retry-After delay prevents it.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := t.throttle.Await(r.Context()); err != nil {
		return nil, t.notSent(r, err)
	}
	done, err := t.breaker.Allow()
	if err != nil {
		t.config.OnAttempt(Attempt{Operation: r.Method, Err: ErrOpen})
		return nil, t.notSent(r, t.last.explain(ErrOpen))
	}
	began, status := time.Now(), 0
	res, err := t.next.RoundTrip(r)
	outcome := err
	switch {
	case err == nil:
		status = res.StatusCode
		t.throttle.Observe(res)
		if status/100 == 5 && status != http.StatusNotImplemented { // a healthy service answers 501 to an optional feature
			outcome = &StatusError{Status: status}
		}
	case r.Context().Err() != nil:
		outcome = localError{err}
	}
	t.last.observe(outcome)
	done(outcome)
	t.config.OnAttempt(Attempt{r.Method, status, time.Since(began), outcome})
	return res, err
}

// notSent closes the request body, as a RoundTripper must, and returns the cause.
func (t *Transport) notSent(r *http.Request, cause error) error {
	if r.Body != nil {
		_ = r.Body.Close() // it was never read
	}
	return fmt.Errorf("%s: %w", t.config.Name, cause)
}

// CloseIdleConnections closes the connections that no request uses.
func (t *Transport) CloseIdleConnections() {
	if pool, ok := t.next.(interface{ CloseIdleConnections() }); ok {
		pool.CloseIdleConnections()
	}
}

// stallTimeoutConn is a connection whose reads and writes fail when they make no progress for the timeout.
type stallTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

func (m *stallTimeoutConn) Read(p []byte) (int, error) {
	if err := m.SetReadDeadline(time.Now().Add(m.timeout)); err != nil {
		return 0, err
	}
	return m.Conn.Read(p)
}

func (m *stallTimeoutConn) Write(p []byte) (int, error) {
	// This also extends the read deadline, because a read is already waiting for the response to this request.
	if err := m.SetDeadline(time.Now().Add(m.timeout)); err != nil {
		return 0, err
	}
	return m.Conn.Write(p)
}
