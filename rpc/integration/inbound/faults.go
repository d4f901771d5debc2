package inbound

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Faults are the failures to inject into a server. Each rate is a share of all requests, from 0 to 1. The zero value
// injects none.
type Faults struct {
	// Latency delays every response.
	Latency time.Duration
	// Fail responds 503 without running the handler. Lost runs it, and closes the connection instead of responding.
	// Torn closes it in the middle of the response. Twice runs the handler twice, as when a proxy repeats a request.
	Fail, Lost, Torn, Twice float64
	// Seed makes the choice of failing requests reproducible.
	Seed uint64
}

// ParseFaults parses text such as latency=20ms,fail=0.1,lost=0.1,torn=0.1,twice=0.1,seed=7.
func ParseFaults(text string) (Faults, error) {
	var f Faults
	shares := map[string]*float64{"fail": &f.Fail, "lost": &f.Lost, "torn": &f.Torn, "twice": &f.Twice}
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		var err error
		switch share := shares[name]; {
		case part == "":
		case share != nil:
			*share, err = strconv.ParseFloat(value, 64)
			if err == nil && !(*share >= 0 && *share <= 1) {
				err = fmt.Errorf("%s is not a fraction from 0 to 1", value)
			}
		case name == "latency":
			f.Latency, err = time.ParseDuration(value)
		case name == "seed":
			f.Seed, err = strconv.ParseUint(value, 10, 64)
		default:
			err = fmt.Errorf("use latency, fail, lost, torn, twice or seed")
		}
		if err != nil {
			return Faults{}, fmt.Errorf("fault %q: %w", name, err)
		}
	}
	return f, nil
}

// Wrap injects the faults into a handler. It buffers requests and responses in memory, so it is only for tests.
func (f Faults) Wrap(next http.Handler) http.Handler {
	if f == (Faults{}) {
		return next
	}
	var mu sync.Mutex
	dice := rand.New(rand.NewPCG(f.Seed, 0)) // guarded by mu
	throw := func(share float64) bool {
		mu.Lock()
		defer mu.Unlock()
		return dice.Float64() < share
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fail := throw(f.Fail)
		lost := throw(f.Lost)
		torn := throw(f.Torn)
		twice := throw(f.Twice)
		select {
		case <-time.After(f.Latency):
		case <-r.Context().Done():
			return
		}
		if fail {
			reply(w, http.StatusServiceUnavailable, failure{"injected fault"})
			return
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		answer := play(next, r, body)
		if twice {
			answer = play(next, r, body)
		}
		if lost {
			panic(http.ErrAbortHandler)
		}
		answer.send(w, torn)
	})
}

// play runs the handler and buffers its response.
func play(h http.Handler, r *http.Request, body []byte) *recorded {
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	answer := &recorded{header: http.Header{}, status: http.StatusOK}
	h.ServeHTTP(answer, r)
	return answer
}

// recorded is a buffered response.
type recorded struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *recorded) Header() http.Header            { return a.header }
func (a *recorded) WriteHeader(status int)         { a.status = status }
func (a *recorded) Write(text []byte) (int, error) { return a.body.Write(text) }

func (a *recorded) send(w http.ResponseWriter, torn bool) {
	for name, values := range a.header {
		w.Header()[name] = values
	}
	w.Header().Set("Content-Length", strconv.Itoa(a.body.Len()))
	w.WriteHeader(a.status)
	if !torn {
		_, _ = w.Write(a.body.Bytes())
		return
	}
	_, _ = w.Write(a.body.Bytes()[:a.body.Len()/2])
	_ = http.NewResponseController(w).Flush()
	panic(http.ErrAbortHandler)
}
