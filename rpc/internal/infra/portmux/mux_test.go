package portmux

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

const (
	preface     = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	httpRequest = "GET / HTTP/1.1\r\n\r\n"
	timeout     = 5 * time.Second
	maxPending  = 100
)

// A port is a Mux on an in-memory listener, whose connections have no buffer.
type port struct {
	*Mux
	t        *testing.T
	inner    *listener
	client   *tls.Config // nil for plaintext
	refusals atomic.Int64
}

func openPort(t *testing.T, useTLS bool) *port {
	t.Helper()
	done := make(chan struct{})
	p := &port{t: t, inner: &listener{accepted: make(chan accepted), done: done, close: func() error { close(done); return nil }}}
	cfg := Config{Timeout: timeout, MaxPending: maxPending, OnRefuse: func(net.Addr, error) { p.refusals.Add(1) }}
	if useTLS {
		security, err := cluster.NewSecurity(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.LoadX509KeyPair(security.CertFile, security.KeyFile)
		if err != nil {
			t.Fatal(err)
		}
		cfg.TLS, p.client = &tls.Config{Certificates: []tls.Certificate{pair}, SessionTicketsDisabled: true}, security.ClientTLS()
	}
	p.Mux = New(p.inner, cfg)
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func (p *port) dialRaw() net.Conn {
	client, server := net.Pipe()
	p.t.Cleanup(func() { _ = client.Close() })
	p.inner.deliver(accepted{conn: server})
	return client
}

// send connects as a well-configured client and writes text in the background, a byte at a time.
func (p *port) send(text string) {
	c := p.dialRaw()
	if p.client != nil {
		c = tls.Client(c, p.client)
	}
	go func() {
		for i := range len(text) {
			_, _ = c.Write([]byte{text[i]}) // expect reports what is missing
		}
	}()
}

// expect accepts a connection that yields text.
func (p *port) expect(l net.Listener, text string) net.Conn {
	p.t.Helper()
	c, err := l.Accept()
	if err != nil {
		p.t.Fatal(err)
	}
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		p.t.Fatalf("read %q, %v; want %q", got, err, text)
	}
	return c
}

func TestConnectionsReachTheListenerOfTheirProtocol(t *testing.T) {
	for _, useTLS := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := openPort(t, useTLS)
			p.send(httpRequest)
			p.send(preface + "more")
			c := p.expect(p.GRPC(), preface)
			if _, _, err := (Credentials{}).ServerHandshake(c); (err == nil) != useTLS {
				t.Errorf("TLS %v: the credentials returned %v", useTLS, err)
			}
			p.expect(p.HTTP(), httpRequest)
			time.Sleep(2 * timeout)
			if rest, err := io.ReadAll(io.LimitReader(c, 4)); string(rest) != "more" {
				t.Errorf("TLS %v: the handshake deadline outlived the handshake: %q, %v", useTLS, rest, err)
			}
		})
	}
}

func TestTheWrongTransportIsAnsweredAndClosed(t *testing.T) {
	for _, c := range []struct {
		useTLS     bool
		send, want string
		refusals   int64
	}{
		{true, preface, tlsVersionAlert, 1},
		{true, httpRequest, "This port requires TLS", 1},
		{false, "\x16\x03\x01\x02\x00", "This port does not use TLS", 0},
		{false, "\x00\x01\x02\x03", "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := openPort(t, c.useTLS)
			conn, start := p.dialRaw(), time.Now()
			go func() { _, _ = io.WriteString(conn, c.send) }()
			got, err := io.ReadAll(conn)
			if err != nil || !strings.Contains(string(got), c.want) || time.Since(start) > lingerTimeout || p.refusals.Load() != c.refusals {
				t.Errorf("%+v: got %q, %v after %v; %d refusals", c, got, err, time.Since(start), p.refusals.Load())
			}
		})
	}
}

func TestStalledHandshakesAreBoundedAndLockNoClientOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openPort(t, true)
		var open atomic.Int64
		for i := range 2000 {
			c := p.dialRaw()
			open.Add(1)
			go func() {
				if i%2 == 0 {
					_, _ = io.WriteString(c, "\x16\x03\x01\x02\x00") // the start of a ClientHello
				}
				_, _ = io.Copy(io.Discard, c)
				open.Add(-1)
			}()
			synctest.Wait()
			if n := open.Load(); n > maxPending+1 { // one more waits for a slot
				t.Fatalf("%d connections are open, want at most %d", n, maxPending+1)
			}
		}
		start := time.Now()
		p.send(preface)
		p.expect(p.GRPC(), preface)
		if waited := time.Since(start); waited > evictAfter {
			t.Errorf("a client waited %v", waited)
		}
		if open.Load() == 0 {
			t.Error("connections were closed before their deadline without need")
		}
		time.Sleep(timeout)
		synctest.Wait()
		if n := open.Load(); n != 0 {
			t.Errorf("%d connections are open after the deadline", n)
		}
	})
}

func TestClosingATLSConnectionDoesNotWaitForThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openPort(t, true)
		for limit, end := range map[time.Duration]func(*tlsConn) error{0: (*tlsConn).Abort, closeNotifyTimeout: (*tlsConn).Close} {
			p.send(preface) // and never read
			c, start := p.expect(p.GRPC(), preface), time.Now()
			_ = end(c.(*tlsConn))
			if _, err := c.Read(make([]byte, 1)); err == nil || time.Since(start) > limit {
				t.Errorf("closing took %v, want at most %v; then a read returned %v", time.Since(start), limit, err)
			}
		}
	})
}

func TestAcceptErrorsReachGRPCAndCloseEndsPendingConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openPort(t, true)
		failure := errors.New("too many open files")
		p.inner.deliver(accepted{err: failure})
		if _, err := p.GRPC().Accept(); !errors.Is(err, failure) {
			t.Errorf("got %v, want %v", err, failure)
		}
		silent, start := p.dialRaw(), time.Now()
		p.send(preface) // no Accept takes it
		synctest.Wait()
		if err := p.GRPC().Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || time.Since(start) > 0 {
			t.Errorf("a pending connection: %v after %v", err, time.Since(start))
		}
		if _, err := p.HTTP().Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the HTTP listener: %v", err)
		}
	})
}
