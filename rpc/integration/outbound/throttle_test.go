package outbound

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// bothClients runs test with a function that sends one call to host, through a Client and through a Transport.
func bothClients(t *testing.T, test func(t *testing.T, host *scriptedHost, call func(context.Context) error)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		host := &scriptedHost{}
		c := client(t, Config{Transport: host, Retries: -1})
		test(t, host, func(ctx context.Context) error { return c.Do(ctx, Request{Method: http.MethodGet}) })
	})
	synctest.Test(t, func(t *testing.T) {
		host := &scriptedHost{}
		transport, err := NewTransport(Config{Name: "vault", URL: "https://vault.example.org", Transport: host})
		if err != nil {
			t.Fatal(err)
		}
		test(t, host, func(ctx context.Context) error {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://vault.example.org/x", nil)
			if err != nil {
				t.Fatal(err)
			}
			res, err := transport.RoundTrip(r)
			if err != nil {
				return err
			}
			return res.Body.Close()
		})
	})
}

// The caller retries every second, as the erasure worker does.
func TestRetryAfterDelaysLaterCalls(t *testing.T) {
	for name, c := range map[string]struct {
		status           int
		retryAfter, date string
		want             time.Duration
	}{
		"short":           {429, "7", "", 7 * time.Second},
		"long":            {429, "120", "", 2 * time.Minute},
		"date":            {503, "Sat, 01 Jan 2000 00:10:00 GMT", "", 10 * time.Minute}, // synctest starts at midnight
		"skewed clock":    {503, "Fri, 31 Dec 1999 12:05:00 GMT", "Fri, 31 Dec 1999 12:00:00 GMT", 5 * time.Minute},
		"above the cap":   {503, "86400", "", maxRetryAfter},
		"overflow":        {503, "99999999999999999999999", "", maxRetryAfter},
		"date in past":    {503, "Fri, 31 Dec 1999 12:05:00 GMT", "", 0},
		"negative":        {503, "-5", "", 0},
		"malformed":       {503, "soon", "", 0},
		"permanent error": {404, "120", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			bothClients(t, func(t *testing.T, host *scriptedHost, call func(context.Context) error) {
				host.statuses = []int{c.status, 200}
				host.header = http.Header{"Retry-After": {c.retryAfter}, "Date": {c.date}}
				began := time.Now()
				_ = call(t.Context())
				for call(t.Context()) != nil {
					time.Sleep(time.Second)
				}
				if got := time.Since(began); got != c.want || host.requests != 2 {
					t.Errorf("request %d succeeded after %s, want request 2 after %s", host.requests, got, c.want)
				}
			})
		})
	}
}

func TestThrottledCallFailsFast(t *testing.T) {
	bothClients(t, func(t *testing.T, host *scriptedHost, call func(context.Context) error) {
		host.statuses, host.header = []int{429}, http.Header{"Retry-After": {"90"}}
		_ = call(t.Context())
		err := call(t.Context())
		if !errors.Is(err, ErrOpen) || Refused(err) || !strings.Contains(err.Error(), "429 with Retry-After; 1m30s") {
			t.Errorf("during a long delay: %v", err)
		}
		time.Sleep(80 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := call(ctx); err == nil || errors.Is(err, ErrOpen) || ctx.Err() != nil || host.requests != 1 {
			t.Errorf("with a deadline before the end of a short delay: %v after %d requests", err, host.requests)
		}
	})
}
