package outbound

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The circuit breaker of a Transport behaves like that of a Client.
func TestATransportOpensItsBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, attempts := &scriptedHost{statuses: []int{0, 500, 0, 503, 0, 200}}, 0
		transport, err := NewTransport(Config{Name: "vault", URL: "https://vault.example.org", Transport: host, OnAttempt: func(Attempt) { attempts++ }})
		if err != nil {
			t.Fatal(err)
		}
		send := func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "https://vault.example.org/x", strings.NewReader("body"))
			if err != nil {
				t.Fatal(err)
			}
			res, err := transport.RoundTrip(r)
			if err == nil {
				_ = res.Body.Close()
			}
			return err
		}
		for range maxFailures {
			if err := send(); errors.Is(err, ErrOpen) {
				t.Errorf("the circuit breaker opened after %d attempts", host.requests)
			}
		}
		if err := send(); !errors.Is(err, ErrOpen) || host.requests != maxFailures {
			t.Errorf("%v after %d attempts", err, host.requests)
		}
		time.Sleep(breakerOpenTime + time.Second)
		if err := send(); err != nil {
			t.Errorf("after the open period: %v", err)
		}
		if attempts != maxFailures+2 {
			t.Errorf("%d attempts were reported", attempts)
		}
	})
}

// It also times out on a host that stalls.
func TestATransportEnforcesTheAddressRules(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0") // it never responds
	if err != nil {
		t.Fatal(err)
	}
	defer lis.Close()
	for _, private := range []bool{false, true} {
		target := "http://" + lis.Addr().String()
		transport, err := NewTransport(Config{Name: "vault", URL: target, PrivateNetworks: private, Timeout: 50 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := transport.RoundTrip(r)
		if err == nil {
			_ = res.Body.Close()
		}
		if errors.Is(err, ErrForbidden) == private || err == nil {
			t.Errorf("private networks %v: %v", private, err)
		}
		transport.CloseIdleConnections()
	}
	for _, target := range []string{"", "host", "ftp://host", "http://%zz"} {
		if _, err := NewTransport(Config{Name: "vault", URL: target}); err == nil {
			t.Errorf("%q was accepted", target)
		}
	}
}

// The read of the response starts with the request, whose upload may take longer than the stall timeout.
func TestWritesExtendTheReadDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local, remote := net.Pipe()
		defer remote.Close()
		conn := &stallTimeoutConn{local, 10 * time.Second}
		defer conn.Close()
		answer := make(chan error, 1)
		go func() {
			_, err := conn.Read(make([]byte, 1))
			answer <- err
		}()
		for range 5 {
			time.Sleep(8 * time.Second)
			go func() { _, _ = remote.Read(make([]byte, 1)) }()
			if _, err := conn.Write([]byte{1}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := remote.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if err := <-answer; err != nil {
			t.Error(err)
		}
		began := time.Now()
		if _, err := conn.Read(make([]byte, 1)); err == nil || time.Since(began) != 10*time.Second {
			t.Errorf("a stalled connection failed with %v after %s", err, time.Since(began))
		}
	})
}
