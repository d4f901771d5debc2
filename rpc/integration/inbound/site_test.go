package inbound

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestCallsUnderWayAreAnsweredAtTheEnd: who has asked before the site ends gets an answer, who comes later none.
func TestCallsUnderWayAreAnsweredAtTheEnd(t *testing.T) {
	s := NewSite("x", Keys{}, hclog.NewNullLogger())
	entered, leave := make(chan struct{}), make(chan struct{})
	s.HandleJSON("GET /slow", func(*http.Request) (int, any, error) {
		close(entered)
		<-leave
		return http.StatusOK, "done", nil
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, l, s) }()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport}
	answers := make(chan string, 1)
	go func() {
		res, err := client.Get("http://" + l.Addr().String() + "/slow")
		if err != nil {
			answers <- err.Error()
			return
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		answers <- string(text)
	}()
	<-entered
	end()
	for {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			break // it listens no more
		}
		_ = c.Close()
	}
	close(leave)
	if got := <-answers; got != "\"done\"\n" {
		t.Errorf("got %q", got)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestOnlyRefusalsAreTold(t *testing.T) {
	s := NewSite("x", Keys{}, hclog.NewNullLogger())
	s.HandleJSON("GET /refused", func(*http.Request) (int, any, error) { return 0, nil, Refusef(http.StatusConflict, "it is there") })
	s.HandleJSON("GET /failed", func(*http.Request) (int, any, error) { return 0, nil, errors.New("disk /dev/secret") })
	for path, want := range map[string]string{
		"/refused": `409 {"error":"it is there"}`,
		"/failed":  `500 {"error":"internal error: see the log of the server"}`,
	} {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if got := w.Result().Status[:3] + " " + strings.TrimSpace(w.Body.String()); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestKeysThatAreNoneAreRefused(t *testing.T) {
	for text, want := range map[string]string{"": "no key", " \n\n": "no key", "a-good-key-0123456\nshort": "line 2", "a key with spaces in it": "space"} {
		if _, err := ParseKeys(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "short") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestFaultsAreRead(t *testing.T) {
	got, err := ParseFaults("latency=20ms, fail=0.1,lost=1,torn=0,twice=0.5,seed=7")
	if want := (Faults{Latency: 20 * time.Millisecond, Fail: 0.1, Lost: 1, Twice: 0.5, Seed: 7}); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
	for _, text := range []string{"fail=2", "fail=NaN", "fail", "slow=1", "latency=1", "seed=-1"} {
		name, _, _ := strings.Cut(text, "=")
		if _, err := ParseFaults(text); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestFaultsDoWhatTheySay, as seen by a client and by what is behind them.
func TestFaultsDoWhatTheySay(t *testing.T) {
	for _, c := range []struct {
		faults Faults
		done   int
		body   string // what comes, empty when nothing does
		whole  bool
	}{
		{Faults{}, 1, "hello there", true},
		{Faults{Latency: time.Millisecond}, 1, "hello there", true},
		{Faults{Fail: 1}, 0, "{\"error\":\"injected fault\"}\n", true},
		{Faults{Twice: 1}, 2, "hello there", true},
		{Faults{Lost: 1}, 1, "", false},
		{Faults{Torn: 1}, 1, "hello", false},
	} {
		done := 0
		s := httptest.NewServer(c.faults.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); string(body) == "hi" {
				done++
			}
			_, _ = io.WriteString(w, "hello there")
		})))
		var text []byte
		res, err := s.Client().Post(s.URL, "text/plain", strings.NewReader("hi"))
		if err == nil {
			text, err = io.ReadAll(res.Body)
			_ = res.Body.Close()
		}
		s.Close()
		if done != c.done || string(text) != c.body || (err == nil) != c.whole {
			t.Errorf("%+v: done %d times, %q, %v", c.faults, done, text, err)
		}
	}
}

// TestPagesOfStrangersAreRefused: a browser on this machine reaches a site that has no keys.
func TestPagesOfStrangersAreRefused(t *testing.T) {
	site := NewSite("test", Keys{}, hclog.NewNullLogger())
	site.HandleJSON("POST /do", func(*http.Request) (int, any, error) { return http.StatusOK, "done", nil })
	site.HandleJSON("GET /see", func(*http.Request) (int, any, error) { return http.StatusOK, "seen", nil })
	server := httptest.NewServer(site)
	defer server.Close()
	here := strings.TrimPrefix(server.URL, "http://")
	for _, c := range []struct {
		method, path, host, origin string
		want                       int
	}{
		{"POST", "/do", here, "", http.StatusOK},
		{"POST", "/do", "localhost:80", "http://localhost:80", http.StatusOK},
		{"POST", "/do", here, "https://stranger.example", http.StatusForbidden},
		{"POST", "/do", "stranger.example", "http://stranger.example", http.StatusForbidden},
		{"GET", "/see", "stranger.example", "", http.StatusForbidden},
		{"GET", "/see", here, "", http.StatusOK},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, server.URL+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = c.host
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		reply, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = reply.Body.Close()
		if reply.StatusCode != c.want {
			t.Errorf("%s %s for %s from %q: %d, want %d", c.method, c.path, c.host, c.origin, reply.StatusCode, c.want)
		}
	}
}
