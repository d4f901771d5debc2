package outbound

import (
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

func TestAddressRules(t *testing.T) {
	for _, c := range []struct {
		address string
		// Whether it is allowed for a caller's host, for an operator's host, and for an operator's host over plain HTTP.
		public, operators, plain bool
	}{
		{"93.184.216.34", true, true, false},
		{"2606:2800:220:1::1", true, true, false},
		{"127.0.0.1", false, true, true},
		{"::1", false, true, true},
		{"::ffff:127.0.0.1", false, true, true},
		{"10.1.2.3", false, true, true},
		{"172.31.0.1", false, true, true},
		{"192.168.0.1", false, true, true},
		{"100.64.0.1", false, true, true},
		{"fd12::1", false, true, true},
		{"169.254.169.254", false, false, false},
		{"::ffff:169.254.169.254", false, false, false},
		{"64:ff9b::a9fe:a9fe", false, false, false},
		{"2002:7f00:1::", false, false, false},
		{"::7f00:1", false, false, false},
		{"fe80::1%eth0", false, false, false},
		{"fd00:ec2::254", false, false, false},
		{"0.0.0.0", false, false, false},
		{"255.255.255.255", false, false, false},
		{"224.0.0.1", false, false, false},
	} {
		ip := netip.MustParseAddr(c.address)
		got := []bool{
			(&Config{}).allowed(ip, false) == nil,
			(&Config{PrivateNetworks: true}).allowed(ip, false) == nil,
			(&Config{PrivateNetworks: true}).allowed(ip, true) == nil,
		}
		if got[0] != c.public || got[1] != c.operators || got[2] != c.plain {
			t.Errorf("%s: %v, want %v %v %v", c.address, got, c.public, c.operators, c.plain)
		}
		if (&Config{}).allowed(ip, true) == nil {
			t.Errorf("%s is called by plain http", c.address)
		}
	}
}

// The check applies to the resolved address, however the host is written.
func TestANameThatResolvesToAPrivateAddressIsForbidden(t *testing.T) {
	inside := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the private host was called") }))
	t.Cleanup(inside.Close)
	port := inside.URL[strings.LastIndex(inside.URL, ":"):]
	for _, host := range []string{"127.0.0.1", "localhost", "[::ffff:127.0.0.1]"} {
		c := client(t, Config{URL: "http://" + host + port})
		if err := c.Do(t.Context(), Request{Method: http.MethodGet}); !errors.Is(err, ErrForbidden) {
			t.Errorf("%s: %v", host, err)
		}
		if c.Open() {
			t.Error("a forbidden address opened the circuit breaker")
		}
	}
}

func TestOnlyTrustedCertificates(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(s.Close)
	trusted := x509.NewCertPool()
	trusted.AddCert(s.Certificate())
	if err := client(t, Config{URL: s.URL, PrivateNetworks: true, RootCAs: trusted}).Do(t.Context(), Request{Method: http.MethodGet}); err != nil {
		t.Error(err)
	}
	if err := client(t, Config{URL: s.URL, PrivateNetworks: true, Retries: -1}).Do(t.Context(), Request{Method: http.MethodGet}); err == nil {
		t.Error("an untrusted certificate was accepted")
	}
}
