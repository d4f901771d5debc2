package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const canary = "canary-key-7f3a"

// scriptedHost is a fake host that returns the statuses in order, and then repeats the last. 0 is a broken connection.
type scriptedHost struct {
	statuses []int
	header   http.Header
	requests int
}

func (a *scriptedHost) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	status := a.statuses[min(a.requests, len(a.statuses)-1)]
	a.requests++
	if status == 0 {
		return nil, errors.New("connection reset")
	}
	return &http.Response{StatusCode: status, Header: a.header, Body: io.NopCloser(strings.NewReader("said " + canary))}, nil
}

func client(t *testing.T, c Config) *Client {
	t.Helper()
	key, err := NewKey(canary + "\n")
	if err != nil {
		t.Fatal(err)
	}
	c.Name, c.Key = "registry", key
	if c.URL == "" {
		c.URL = "http://registry.internal/base/"
	}
	created, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(created.Close)
	return created
}

func TestOnlyIdempotentCallsAreRetriedAfterTransientFailures(t *testing.T) {
	get, post := Request{Method: http.MethodGet}, Request{Method: http.MethodPost}
	keyed := Request{Method: http.MethodPost, IdempotencyKey: "event-1"}
	for _, c := range []struct {
		name     string
		request  Request
		statuses []int
		requests int
		ok       bool
	}{
		{"broken connection", get, []int{0, 200}, 2, true},
		{"server error", get, []int{500, 502, 503, 201}, 4, true},
		{"retries exhausted", get, []int{500}, 4, false},
		{"a POST is not retried", post, []int{0, 200}, 1, false},
		{"a POST with an idempotency key is retried", keyed, []int{0, 429, 200}, 3, true},
		{"refused", keyed, []int{422, 200}, 1, false},
		{"wrong key", keyed, []int{401, 200}, 1, false},
		{"not implemented", get, []int{501, 200}, 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := &scriptedHost{statuses: c.statuses}
				err := client(t, Config{Transport: host}).Do(t.Context(), c.request)
				if (err == nil) != c.ok || host.requests != c.requests {
					t.Errorf("%v after %d attempts, want %d", err, host.requests, c.requests)
				}
			})
		})
	}
}

func TestARetryWaitsForRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &scriptedHost{statuses: []int{503, 200}, header: http.Header{"Retry-After": {"7"}}}
		began := time.Now()
		if err := client(t, Config{Transport: host}).Do(t.Context(), Request{Method: http.MethodGet}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != 7*time.Second {
			t.Errorf("retried after %s, want 7s", took)
		}
		host = &scriptedHost{statuses: []int{503}, header: http.Header{"Retry-After": {time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)}}}
		err := client(t, Config{Transport: host}).Do(t.Context(), Request{Method: http.MethodGet})
		var s *StatusError
		if !errors.As(err, &s) || s.RetryAfter != time.Hour || host.requests != 1 {
			t.Errorf("%v after %d attempts: want an immediate error with the delay", err, host.requests)
		}
	})
}

func TestConsecutiveFailuresOpenTheBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &scriptedHost{statuses: []int{0, 0, 0, 0, 0, 0, 200}}
		c := client(t, Config{Transport: host, Retries: -1})
		get := Request{Method: http.MethodGet}
		for range maxFailures {
			if err := c.Do(t.Context(), get); errors.Is(err, ErrOpen) {
				t.Fatal(err)
			}
		}
		if err := c.Do(t.Context(), get); !errors.Is(err, ErrOpen) || host.requests != maxFailures || !c.Open() {
			t.Fatalf("%v after %d attempts", err, host.requests)
		}
		time.Sleep(breakerOpenTime + 1)
		if err := c.Do(t.Context(), get); errors.Is(err, ErrOpen) {
			t.Fatal("no call probes the host")
		}
		if err := c.Do(t.Context(), get); !errors.Is(err, ErrOpen) {
			t.Fatalf("%v: one failed probe must reopen the circuit breaker", err)
		}
		time.Sleep(breakerOpenTime + 1)
		// A cancelled call implies nothing about the host, so the next call is the probe.
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.Do(cancelled, get); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		for range 3 {
			if err := c.Do(t.Context(), get); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestClientErrorsDoNotOpenTheBreaker(t *testing.T) {
	c := client(t, Config{Transport: &scriptedHost{statuses: []int{404}}})
	for range 2 * maxFailures {
		if err := c.Do(t.Context(), Request{Method: http.MethodGet}); !Refused(err) {
			t.Fatal(err)
		}
	}
}

func TestTheKeyIsRedactedEverywhere(t *testing.T) {
	c := client(t, Config{Transport: &scriptedHost{statuses: []int{400}}})
	err := c.Do(t.Context(), Request{Operation: "register_session", Method: http.MethodGet, Path: "/private-id"})
	text := fmt.Sprintf("%v %+v %#v %s %+v %v", err, c.config, c.config, c.config.Key, c, []any{c.config.Key})
	if strings.Contains(text, canary) {
		t.Errorf("the key is in %s", text)
	}
	if want := `registry: register_session: status 400 Bad Request: "said [redacted]"`; err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
	if _, err := NewKey(canary + " two"); err == nil || strings.Contains(err.Error(), canary) {
		t.Error(err)
	}
	if _, err := New(Config{URL: "https://me:" + canary + "@host"}); err == nil || strings.Contains(err.Error(), canary) {
		t.Error(err)
	}
	if _, err := New(Config{URL: "https://host:" + canary}); err == nil || strings.Contains(err.Error(), canary) {
		t.Error(err)
	}
}

// The expected value is from `printf text | openssl dgst -sha256 -hmac canary-key-7f3a`.
func TestSignMatchesOpenSSL(t *testing.T) {
	key, err := NewKey(canary)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x", key.Sign([]byte("text"))); got != "ff8c09d27cc5045673db583032849c6fe36deba26ceb742d6a894cf15d84696e" {
		t.Errorf("got %s", got)
	}
}

// loopbackClient starts a server on loopback and returns a client of it.
func loopbackClient(t *testing.T, c Config, h http.HandlerFunc) *Client {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	c.URL, c.PrivateNetworks = s.URL+"/base/", true
	return client(t, c)
}

func TestJSONSendsHeadersAndDecodesTheResponse(t *testing.T) {
	var attempts []Attempt
	c := loopbackClient(t, Config{OnAttempt: func(a Attempt) { attempts = append(attempts, a) }}, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Authorization") != "Bearer "+canary || r.Header.Get("Idempotency-Key") != "e1" || r.URL.Path != "/base/api/a b/c" {
			t.Errorf("%s %v", r.URL, r.Header)
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = fmt.Fprintf(w, `{"got":%q,"more":1}`, body)
	})
	var reply struct{ Got string }
	r := Request{Operation: "x", Method: http.MethodPost, Path: "/api/a%20b%2Fc", IdempotencyKey: "e1"}
	if err := c.JSON(t.Context(), r, map[string]int{"n": 1}, &reply); err != nil {
		t.Fatal(err)
	}
	if reply.Got != `{"n":1}` || len(attempts) != 1 || attempts[0].Status != http.StatusCreated || attempts[0].Operation != "x" {
		t.Errorf("%+v, %+v", reply, attempts)
	}
}

func TestOversizedResponsesFailAndTruncatedOnesAreRetried(t *testing.T) {
	var requests atomic.Int32
	c := loopbackClient(t, Config{MaxReplyBytes: 1000}, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch {
		case r.URL.Path == "/base/truncated" && requests.Load() < 2:
			w.Header().Set("Content-Length", "900")
			_, _ = io.WriteString(w, `"half`)
		case r.URL.Path == "/base/long":
			_, _ = io.WriteString(w, `"`+strings.Repeat("x", 999)+`"`)
		default:
			_, _ = io.WriteString(w, `"`+strings.Repeat("x", 998)+`"`)
		}
	})
	var text string
	if err := c.JSON(t.Context(), Request{Method: http.MethodGet, Path: "/long"}, nil, &text); !errors.Is(err, ErrTooLarge) || requests.Load() != 1 {
		t.Errorf("%v after %d", err, requests.Load())
	}
	requests.Store(0)
	if err := c.JSON(t.Context(), Request{Method: http.MethodGet, Path: "/truncated"}, nil, &text); err != nil || len(text) != 998 || requests.Load() != 2 {
		t.Errorf("%v, %d bytes after %d attempts", err, len(text), requests.Load())
	}
}

func TestARedirectIsNotFollowed(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the other host was called") }))
	t.Cleanup(other.Close)
	for _, status := range []int{http.StatusFound, http.StatusTemporaryRedirect} {
		c := loopbackClient(t, Config{}, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, other.URL, status) })
		err := c.Do(t.Context(), Request{Method: http.MethodPost})
		if err == nil || Refused(err) || !strings.Contains(err.Error(), "redirects are not followed") {
			t.Error(err)
		}
	}
}

func TestAnAttemptTimesOut(t *testing.T) {
	c := loopbackClient(t, Config{Timeout: 20 * time.Millisecond, Retries: -1}, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	if err := c.Do(t.Context(), Request{Method: http.MethodGet}); err == nil || !strings.Contains(err.Error(), "within 20ms") {
		t.Error(err)
	}
}
