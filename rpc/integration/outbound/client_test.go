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

// answering is a host that answers with one status after the other, the last one for ever; 0 is a connection that breaks.
type answering struct {
	statuses []int
	header   http.Header
	asked    int
}

func (a *answering) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	status := a.statuses[min(a.asked, len(a.statuses)-1)]
	a.asked++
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
	made, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(made.Close)
	return made
}

func TestACallIsRepeatedWhereThatIsSafeAndMayHelp(t *testing.T) {
	get, post := Request{Method: http.MethodGet}, Request{Method: http.MethodPost}
	keyed := Request{Method: http.MethodPost, IdempotencyKey: "event-1"}
	for _, c := range []struct {
		name     string
		request  Request
		statuses []int
		asked    int
		ok       bool
	}{
		{"broken connection", get, []int{0, 200}, 2, true},
		{"fault of the host", get, []int{500, 502, 503, 201}, 4, true},
		{"never better", get, []int{500}, 4, false},
		{"a POST might count twice", post, []int{0, 200}, 1, false},
		{"a POST with a key does not", keyed, []int{0, 429, 200}, 3, true},
		{"refused", keyed, []int{422, 200}, 1, false},
		{"wrong key", keyed, []int{401, 200}, 1, false},
		{"not there", get, []int{501, 200}, 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := &answering{statuses: c.statuses}
				err := client(t, Config{Transport: host}).Do(t.Context(), c.request)
				if (err == nil) != c.ok || host.asked != c.asked {
					t.Errorf("%v after %d attempts, want %d", err, host.asked, c.asked)
				}
			})
		})
	}
}

func TestAHostSaysWhenToComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &answering{statuses: []int{503, 200}, header: http.Header{"Retry-After": {"7"}}}
		began := time.Now()
		if err := client(t, Config{Transport: host}).Do(t.Context(), Request{Method: http.MethodGet}); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != 7*time.Second {
			t.Errorf("came back after %s, want 7s", took)
		}
		host = &answering{statuses: []int{503}, header: http.Header{"Retry-After": {time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)}}}
		err := client(t, Config{Transport: host}).Do(t.Context(), Request{Method: http.MethodGet})
		var s *StatusError
		if !errors.As(err, &s) || s.RetryAfter != time.Hour || host.asked != 1 {
			t.Errorf("%v after %d attempts: want it to be left to the caller at once", err, host.asked)
		}
	})
}

func TestAHostThatIsDownIsLeftInPeace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &answering{statuses: []int{0, 0, 0, 0, 0, 0, 200}}
		c := client(t, Config{Transport: host, Retries: -1})
		get := Request{Method: http.MethodGet}
		for range maxFailures {
			if err := c.Do(t.Context(), get); errors.Is(err, ErrOpen) {
				t.Fatal(err)
			}
		}
		if err := c.Do(t.Context(), get); !errors.Is(err, ErrOpen) || host.asked != maxFailures || !c.Open() {
			t.Fatalf("%v after %d attempts", err, host.asked)
		}
		time.Sleep(openFor + 1)
		if err := c.Do(t.Context(), get); errors.Is(err, ErrOpen) {
			t.Fatal("nobody looks whether the host is back")
		}
		if err := c.Do(t.Context(), get); !errors.Is(err, ErrOpen) {
			t.Fatalf("%v: one try that fails is enough", err)
		}
		time.Sleep(openFor + 1)
		// Who gives up says nothing of the host, and leaves the place to the next one.
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.Do(gone, get); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		for range 3 {
			if err := c.Do(t.Context(), get); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestRefusalsOfTheCallerDoNotOpenTheBreaker(t *testing.T) {
	c := client(t, Config{Transport: &answering{statuses: []int{404}}})
	for range 2 * maxFailures {
		if err := c.Do(t.Context(), Request{Method: http.MethodGet}); !Refused(err) {
			t.Fatal(err)
		}
	}
}

func TestNobodyHearsTheKey(t *testing.T) {
	c := client(t, Config{Transport: &answering{statuses: []int{400}}})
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

// TestASignatureIsThatOfEverybody: of `printf text | openssl dgst -sha256 -hmac canary-key-7f3a`.
func TestASignatureIsThatOfEverybody(t *testing.T) {
	key, err := NewKey(canary)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%x", key.Sign([]byte("text"))); got != "ff8c09d27cc5045673db583032849c6fe36deba26ceb742d6a894cf15d84696e" {
		t.Errorf("got %s", got)
	}
}

// real starts a server on loopback and a client of it.
func real(t *testing.T, c Config, h http.HandlerFunc) *Client {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	c.URL, c.PrivateNetworks = s.URL+"/base/", true
	return client(t, c)
}

func TestWhatIsSentAndRead(t *testing.T) {
	var heard []Attempt
	c := real(t, Config{OnAttempt: func(a Attempt) { heard = append(heard, a) }}, func(w http.ResponseWriter, r *http.Request) {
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
	if reply.Got != `{"n":1}` || len(heard) != 1 || heard[0].Status != http.StatusCreated || heard[0].Operation != "x" {
		t.Errorf("%+v, %+v", reply, heard)
	}
}

func TestRepliesAreBoundedAndWhole(t *testing.T) {
	var asked atomic.Int32
	c := real(t, Config{MaxReplyBytes: 1000}, func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch {
		case r.URL.Path == "/base/torn" && asked.Load() < 2:
			w.Header().Set("Content-Length", "900")
			_, _ = io.WriteString(w, `"half`)
		case r.URL.Path == "/base/long":
			_, _ = io.WriteString(w, `"`+strings.Repeat("x", 999)+`"`)
		default:
			_, _ = io.WriteString(w, `"`+strings.Repeat("x", 998)+`"`)
		}
	})
	var text string
	if err := c.JSON(t.Context(), Request{Method: http.MethodGet, Path: "/long"}, nil, &text); !errors.Is(err, ErrTooLarge) || asked.Load() != 1 {
		t.Errorf("%v after %d", err, asked.Load())
	}
	asked.Store(0)
	if err := c.JSON(t.Context(), Request{Method: http.MethodGet, Path: "/torn"}, nil, &text); err != nil || len(text) != 998 || asked.Load() != 2 {
		t.Errorf("%v, %d bytes after %d attempts", err, len(text), asked.Load())
	}
}

func TestARedirectIsNotFollowed(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the other host was called") }))
	t.Cleanup(other.Close)
	for _, status := range []int{http.StatusFound, http.StatusTemporaryRedirect} {
		c := real(t, Config{}, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, other.URL, status) })
		err := c.Do(t.Context(), Request{Method: http.MethodPost})
		if err == nil || Refused(err) || !strings.Contains(err.Error(), "redirects are not followed") {
			t.Error(err)
		}
	}
}

func TestAnAttemptEnds(t *testing.T) {
	c := real(t, Config{Timeout: 20 * time.Millisecond, Retries: -1}, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	if err := c.Do(t.Context(), Request{Method: http.MethodGet}); err == nil || !strings.Contains(err.Error(), "within 20ms") {
		t.Error(err)
	}
}
