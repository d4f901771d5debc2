package observatory_test

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
)

// rejecting is a collector that answers every request with one status, and a sender whose losses are recorded.
type rejecting struct {
	receiver
	*observatory.Sender
	status, received, dropped int
	log                       bytes.Buffer
}

func newRejecting(t *testing.T, status int) *rejecting {
	r := &rejecting{status: status}
	r.answer = func(w http.ResponseWriter, ids []string) bool {
		r.received += len(ids)
		w.WriteHeader(r.status)
		return r.status == http.StatusOK
	}
	r.Sender = sender(t, &r.receiver, func(c *observatory.Config) {
		c.Refused, c.Logger = func(n int) { r.dropped += n }, hclog.New(&hclog.LoggerOptions{Output: &r.log})
	})
	return r
}

func TestOTLPServerErrorDropsTheRequest(t *testing.T) {
	for _, status := range []int{500, 501, 505, 507} {
		synctest.Test(t, func(t *testing.T) {
			r := newRejecting(t, status)
			for from := 0; from < 100; from += 10 { // more failures than open the circuit breaker
				if err := r.Deliver(t.Context(), feed(from, from+10, 0)); err != nil {
					t.Fatalf("status %d: %v", status, err)
				}
			}
			if r.received != 100 || r.dropped != 100 || !strings.Contains(r.log.String(), id(90)+".."+id(99)) {
				t.Errorf("status %d: %d sent, %d dropped, want 100 each; log: %s", status, r.received, r.dropped, &r.log)
			}
		})
	}
}

func TestOTLPRetryableStatusNeverDrops(t *testing.T) {
	for _, status := range []int{429, 502, 503, 504} {
		synctest.Test(t, func(t *testing.T) {
			r := newRejecting(t, status)
			for range 48 {
				if err := r.Deliver(t.Context(), feed(0, 10, 0)); err == nil {
					t.Fatalf("status %d counts as delivered", status)
				}
				time.Sleep(time.Hour)
			}
			r.status = http.StatusOK
			if err := r.Deliver(t.Context(), feed(0, 10, 0)); err != nil || !slices.Equal(r.ids, ids(0, 10)) {
				t.Errorf("after status %d: %v, accepted %v", status, err, r.ids)
			}
		})
	}
}

func TestMisconfiguredCollectorIsProbedUntilCorrected(t *testing.T) {
	for _, status := range []int{302, 401, 403, 404, 415} {
		synctest.Test(t, func(t *testing.T) {
			r := newRejecting(t, status)
			for range 23 {
				err := r.Deliver(t.Context(), feed(0, 10, 0))
				if err == nil || !strings.Contains(err.Error(), "dropped from 2000-01-02T00:00:00Z") || r.received != 10 {
					t.Fatalf("status %d: %v after sending %d records, want 10", status, err, r.received)
				}
				time.Sleep(time.Hour)
			}
			r.status = http.StatusOK
			if err := r.Deliver(t.Context(), feed(0, 10, 0)); err != nil || !slices.Equal(r.ids, ids(0, 10)) {
				t.Errorf("after status %d: %v, accepted %v", status, err, r.ids)
			}
		})
	}
}

func TestRejectionBlocksTheFeedForOneDayAtMost(t *testing.T) {
	for _, status := range []int{400, 401, 404} {
		synctest.Test(t, func(t *testing.T) {
			r, began := newRejecting(t, status), time.Now()
			for r.Deliver(t.Context(), feed(0, 10, 0)) != nil && time.Since(began) < 48*time.Hour {
				time.Sleep(time.Hour)
			}
			if took := time.Since(began); took != 24*time.Hour || r.dropped != 10 || !strings.Contains(r.log.String(), id(9)) {
				t.Errorf("status %d: %d dropped after %s; log: %s", status, r.dropped, took, &r.log)
			}
			r.status = http.StatusOK
			if err := r.Deliver(t.Context(), feed(10, 20, 0)); err != nil || !slices.Equal(r.ids, ids(10, 20)) {
				t.Errorf("after status %d: %v, accepted %v", status, err, r.ids)
			}
			r.status = http.StatusUnauthorized
			if err := r.Deliver(t.Context(), feed(20, 30, 0)); err == nil {
				t.Errorf("after status %d and a success, a new rejection drops events at once", status)
			}
		})
	}
}

// A web application firewall answers 403 to the content of one event.
func TestOneForbiddenEventIsDroppedAlone(t *testing.T) {
	r := newRejecting(t, 0)
	r.answer = func(w http.ResponseWriter, ids []string) bool {
		if slices.Contains(ids, id(3)) {
			w.WriteHeader(http.StatusForbidden)
			return false
		}
		return true
	}
	if err := r.Deliver(t.Context(), feed(0, 10, 0)); err == nil {
		t.Fatal("the first 403 drops events")
	}
	err := r.Deliver(t.Context(), feed(0, 10, 0))
	if err != nil || r.dropped != 1 || !slices.Equal(r.ids, slices.Concat(ids(0, 3), ids(4, 10))) {
		t.Errorf("%v, %d dropped, accepted %v", err, r.dropped, r.ids)
	}
}

func TestInconclusiveProbeDropsNothing(t *testing.T) {
	for _, c := range []struct{ empty, events int }{{400, 403}, {500, 403}, {200, 401}} {
		r := newRejecting(t, 0)
		r.answer = func(w http.ResponseWriter, ids []string) bool {
			w.WriteHeader(map[bool]int{true: c.empty, false: c.events}[len(ids) == 0])
			return false
		}
		for range 3 {
			if err := r.Deliver(t.Context(), feed(0, 10, 0)); err == nil || r.dropped != 0 {
				t.Errorf("%+v: %v, %d dropped", c, err, r.dropped)
			}
		}
	}
}

func TestServiceNameAndHeaders(t *testing.T) {
	const secret = "token-of-the-backend"
	r := &receiver{answer: func(w http.ResponseWriter, _ []string) bool {
		http.Error(w, "unknown token "+secret, http.StatusUnauthorized)
		return false
	}}
	err := sender(t, r, func(c *observatory.Config) {
		c.ServiceName, c.Header = "graph-eu", http.Header{"X-Token": {secret}, "Content-Type": {"text/plain"}}
	}).Deliver(t.Context(), feed(0, 1, 0))
	if err == nil || strings.Contains(err.Error(), secret) {
		t.Errorf("got %v, want an error without the header value", err)
	}
	if r.requests[0].Header.Get("X-Token") != secret || !bytes.Contains(r.bodies[0], []byte("graph-eu")) {
		t.Errorf("headers %v, body %q", r.requests[0].Header, r.bodies[0])
	}
}
