package portmux

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// Bounds of the look at the first request of an HTTP/2 connection.
const (
	firstRequestTimeout = time.Second
	firstRequestBytes   = 32 << 10
	hpackTableBytes     = 4096 // the initial size, RFC 9113, section 6.5.2
)

// noteHTTP1 returns a copy of cfg that sets *offered if the client offers HTTP/1.1. Browsers, curl and reverse proxies do;
// gRPC libraries do not.
func noteHTTP1(cfg *tls.Config, offered *bool) *tls.Config {
	noting := cfg.Clone()
	noting.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		*offered = slices.Contains(hello.SupportedProtos, "http/1.1")
		if cfg.GetConfigForClient == nil {
			return nil, nil
		}
		return cfg.GetConfigForClient(hello)
	}
	return noting
}

// startsWithGRPC reports whether the first request of an HTTP/2 connection is a gRPC call, and leaves what it has read to be
// read again.
//
// Two kinds of client send no request at first: a browser that connects in advance, and a gRPC client that waits for the
// server's SETTINGS. Only the browser has enlarged its flow-control window by then.
func startsWithGRPC(c *sniffedConn) bool {
	if c.SetReadDeadline(time.Now().Add(firstRequestTimeout)) != nil {
		return true
	}
	var seen bytes.Buffer
	defer func() { c.unread = append(seen.Bytes(), c.unread...) }()
	in := io.TeeReader(io.LimitReader(c, firstRequestBytes), &seen)
	if _, err := io.CopyN(io.Discard, in, int64(len(http2.ClientPreface))); err != nil {
		return true
	}
	framer := http2.NewFramer(io.Discard, in)
	framer.SetMaxReadFrameSize(firstRequestBytes)
	framer.ReadMetaHeaders = hpack.NewDecoder(hpackTableBytes, nil)
	framer.MaxHeaderListSize = firstRequestBytes
	for enlarged := false; ; {
		frame, err := framer.ReadFrame()
		if err != nil {
			return !enlarged
		}
		switch f := frame.(type) {
		case *http2.WindowUpdateFrame:
			enlarged = true
		case *http2.MetaHeadersFrame:
			return slices.ContainsFunc(f.RegularFields(), func(h hpack.HeaderField) bool {
				return h.Name == "content-type" && strings.HasPrefix(h.Value, "application/grpc")
			})
		}
	}
}

// An http2Conn hides the TLS state of a connection. Package net/http serves HTTP/2 only on a *tls.Conn, or on a connection
// that it takes for plaintext. [Credentials] still finds the state.
type http2Conn struct{ net.Conn }

// NetConn returns the wrapped connection.
func (c http2Conn) NetConn() net.Conn { return c.Conn }
