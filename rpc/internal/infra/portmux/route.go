package portmux

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"
)

const (
	// sniffBytes are enough to distinguish the protocols: no HTTP request line is shorter.
	sniffBytes = 4
	// http2Start begins the HTTP/2 preface (RFC 9113, section 3.4).
	http2Start = "PRI "
	// tlsHandshakeRecord is the first byte of a ClientHello, and tlsVersionAlert a fatal protocol_version alert (RFC 8446,
	// sections 5.1 and 6).
	tlsHandshakeRecord = 0x16
	tlsVersionAlert    = "\x15\x03\x03\x00\x02\x02\x46"
	badRequest         = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\n"

	// A refused client gets this long to read the reason, and may send this much meanwhile.
	lingerTimeout = time.Second
	lingerBytes   = 64 << 10
)

var errPlaintext = errors.New("the client sent plaintext, but this port requires TLS")

// route returns the listener for a new connection, and the connection to hand to it. The listener is nil if the
// connection must be closed.
func (m *Mux) route(raw net.Conn) (*listener, net.Conn) {
	if raw.SetDeadline(time.Now().Add(m.cfg.Timeout)) != nil {
		return nil, nil
	}
	c, err := sniff(raw)
	if err != nil {
		return nil, nil
	}
	var routed net.Conn = c
	var offersHTTP1 bool
	switch isTLS := c.unread[0] == tlsHandshakeRecord; {
	case m.cfg.TLS == nil && isTLS:
		replyAndLinger(raw, badRequest+"This port does not use TLS.\n")
		return nil, nil
	case m.cfg.TLS != nil && string(c.unread) == http2Start:
		m.refuse(raw, errPlaintext, tlsVersionAlert) // the Go client recognizes it
		return nil, nil
	case m.cfg.TLS != nil && !isTLS:
		m.refuse(raw, errPlaintext, badRequest+"This port requires TLS.\n")
		return nil, nil
	case isTLS:
		secure := tls.Server(c, noteHTTP1(m.cfg.TLS, &offersHTTP1))
		if err := secure.Handshake(); err != nil {
			m.refuse(raw, err, "") // crypto/tls has sent an alert
			return nil, nil
		}
		c, err = sniff(secure)
		if err != nil {
			return nil, nil
		}
		routed = &tlsConn{sniffedConn: c, secure: secure}
	}
	isHTTP2 := string(c.unread) == http2Start
	isGRPC := isHTTP2 && (!offersHTTP1 || startsWithGRPC(c))
	switch {
	case raw.SetDeadline(time.Time{}) != nil:
		return nil, nil
	case isGRPC:
		return m.grpc, routed
	case isHTTP2:
		return m.http, http2Conn{routed}
	case 'A' <= c.unread[0] && c.unread[0] <= 'Z':
		return m.http, routed
	default:
		return nil, nil
	}
}

// refuse reports a connection that failed to establish TLS, and sends it reply unless it has timed out.
func (m *Mux) refuse(raw net.Conn, err error, reply string) {
	m.cfg.OnRefuse(raw.RemoteAddr(), err)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		replyAndLinger(raw, reply)
	}
}

// replyAndLinger sends reply and waits briefly for the client to close. Closing a socket with unread data resets it, and
// the client would see the reset instead of the reason.
func replyAndLinger(raw net.Conn, reply string) {
	if raw.SetDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	if reply != "" {
		_, _ = io.WriteString(raw, reply) // if it fails, so does the read
	}
	_, _ = io.CopyN(io.Discard, raw, lingerBytes) // the connection is closed whatever the result
}

// sniff reads the first bytes of c, and returns a connection that yields them again.
func sniff(c net.Conn) (*sniffedConn, error) {
	first := make([]byte, sniffBytes)
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, err
	}
	return &sniffedConn{Conn: c, unread: first}, nil
}

type sniffedConn struct {
	net.Conn
	unread []byte
}

// Read returns the sniffed bytes first.
func (c *sniffedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// closeNotifyTimeout replaces the 5 s that crypto/tls waits to send close_notify to a peer that does not read. gRPC
// closes its connections one after the other at shutdown.
const closeNotifyTimeout = 50 * time.Millisecond

// A tlsConn is the plaintext side of a TLS connection.
type tlsConn struct {
	*sniffedConn
	secure *tls.Conn
}

// ConnectionState returns the result of the handshake. Package net/http puts it into Request.TLS.
func (c *tlsConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// Abort closes the socket without sending close_notify, and never blocks.
func (c *tlsConn) Abort() error { return c.secure.NetConn().Close() }

// Close sends close_notify if the peer takes it promptly, and closes the socket.
func (c *tlsConn) Close() error {
	timer := time.AfterFunc(closeNotifyTimeout, func() { _ = c.Abort() }) // Close returns the error
	defer timer.Stop()
	return c.secure.Close()
}
