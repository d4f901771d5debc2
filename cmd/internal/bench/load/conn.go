package load

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2/hpack"
)

// errClosed ends the calls in flight when the client closes the connection.
var errClosed = errors.New("connection closed")

// A receiver handles the server's response to one call, on the connection's reader goroutine. It must not block.
type receiver interface {
	// message receives one message of the response. Its bytes are valid only during the call.
	message(p []byte) error
	// end reports the end of the call: nil, a *CallError, or the connection's error.
	end(err error)
}

// A beginner is a receiver that is also notified when the response starts.
type beginner interface{ begun(h header) }

// A conn is one connection. Calls may be begun by any goroutine.
type conn struct {
	net       net.Conn
	in        *bufio.Reader
	authority string
	scheme    string
	// authorization is the value of that header, or empty.
	authorization string
	// ready is closed when the server has announced its stream limit.
	ready      chan struct{}
	maxStreams uint32
	done       chan struct{}

	// Owned by the reader goroutine.
	decode    *hpack.Decoder
	fields    header
	block     []byte
	blockOf   frameHeader
	credit    int
	scratch   []byte
	greeted   bool
	readBytes int64

	mu sync.Mutex // guards what follows: the sending side and the table of streams
	// writable wakes writers that are blocked by flow control.
	writable *sync.Cond
	out      []byte
	encode   *hpack.Encoder
	encoded  bytes.Buffer
	next     uint32
	streams  map[uint32]*stream
	blocked  []*stream
	window   int64
	initial  int64
	broken   error
	// local makes GetNode read the node's local state.
	local bool
}

// header has the fields that this client uses of a response's headers and trailers.
type header struct{ status, grpcStatus, grpcMessage, lastEvent string }

// connect opens a connection and waits for the server's settings. readBuffer is how much it reads at once, bytes.
func connect(ctx context.Context, address string, readBuffer int, o Options) (*conn, error) {
	dial, scheme := new(net.Dialer).DialContext, "http"
	if o.TLS != nil {
		config := o.TLS.Clone()
		config.NextProtos = []string{"h2"}
		dial, scheme = (&tls.Dialer{Config: config}).DialContext, "https"
	}
	nc, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &conn{
		net: nc, in: bufio.NewReaderSize(nc, readBuffer), authority: address, ready: make(chan struct{}), done: make(chan struct{}),
		scheme: scheme, maxStreams: 1<<32 - 1, next: 1, streams: map[uint32]*stream{}, window: defaultWindow, initial: defaultWindow,
	}
	if o.APIKey != "" {
		c.authorization = "Bearer " + o.APIKey
	}
	c.writable = sync.NewCond(&c.mu)
	c.encode = hpack.NewEncoder(&c.encoded)
	c.decode = hpack.NewDecoder(4096, c.field)
	c.out = append(c.out, preface...)
	c.out = appendFrameHeader(c.out, frameHeader{length: 6, kind: frameSettings})
	c.out = appendSetting(c.out, settingInitialWindow, streamWindow)
	c.out = appendWindowUpdate(c.out, 0, connectionWindow)
	go c.run()
	select {
	case <-c.ready:
		return c, nil
	case <-c.done:
		return nil, fmt.Errorf("%s: %w", address, c.broken)
	case <-ctx.Done():
		c.close()
		return nil, fmt.Errorf("%s: no answer to the HTTP/2 settings: %w", address, ctx.Err())
	}
}

// close closes the connection and waits for its goroutine. A receiver must not call it.
func (c *conn) close() {
	c.fail(errClosed)
	<-c.done
}

// fail ends the reader goroutine, and every later call, with an error. The first error wins.
func (c *conn) fail(err error) {
	c.mu.Lock()
	if c.broken == nil {
		c.broken = err
	}
	c.writable.Broadcast()
	c.mu.Unlock()
	_ = c.net.Close() // data in flight is lost either way
}

// run reads until the connection ends, then ends every call that is left.
func (c *conn) run() {
	err := c.readFrames()
	if errors.Is(err, io.EOF) {
		err = errors.New("the server closed the connection")
	}
	c.fail(err)
	c.mu.Lock()
	left, err := c.streams, c.broken
	c.streams = map[uint32]*stream{}
	c.mu.Unlock()
	for _, s := range left {
		s.to.end(err)
	}
	close(c.done)
}

// readFrames flushes its buffered output whenever no more input is available, so responses that arrive together trigger
// one write.
func (c *conn) readFrames() error {
	for {
		if c.in.Buffered() < frameHeaderBytes {
			if err := c.flush(); err != nil {
				return err
			}
		}
		b, err := c.in.Peek(frameHeaderBytes)
		if !c.greeted && len(b) > 0 && b[0] == tlsAlertRecord {
			return errors.New("the server requires TLS, but the client sent plaintext")
		}
		if err != nil {
			return err
		}
		h := parseFrameHeader(b)
		if _, err := c.in.Discard(frameHeaderBytes); err != nil {
			return err
		}
		if h.length > maxFrameBytes {
			return fmt.Errorf("frame of %d bytes, at most %d were allowed", h.length, maxFrameBytes)
		}
		if c.in.Buffered() < h.length {
			if err := c.flush(); err != nil {
				return err
			}
		}
		if err := c.readPayload(h); err != nil {
			return err
		}
	}
}

func (c *conn) readPayload(h frameHeader) error {
	c.readBytes += int64(h.length)
	if h.length <= c.in.Size() {
		p, err := c.in.Peek(h.length)
		if err != nil {
			return err
		}
		if err := c.handle(h, p); err != nil {
			return err
		}
		_, err = c.in.Discard(h.length)
		return err
	}
	if c.scratch == nil {
		c.scratch = make([]byte, maxFrameBytes)
	}
	if _, err := io.ReadFull(c.in, c.scratch[:h.length]); err != nil {
		return err
	}
	return c.handle(h, c.scratch[:h.length])
}

func (c *conn) handle(h frameHeader, p []byte) error {
	switch h.kind {
	case frameData:
		return c.data(h, p)
	case frameHeaders:
		p, ok := unpad(h, p)
		if !ok {
			return errors.New("headers with wrong padding")
		}
		c.block = append(c.block[:0], p...)
		c.blockOf = h
		return c.headers(h)
	case frameContinuation:
		c.block = append(c.block, p...)
		return c.headers(h)
	case frameReset:
		if len(p) == 4 {
			c.finish(h.stream, fmt.Errorf("the server reset the call: HTTP/2 error %d", binary.BigEndian.Uint32(p)))
		}
	case frameSettings:
		return c.settings(h, p)
	case framePing:
		if h.flags&flagAck == 0 {
			c.control(func(b []byte) []byte {
				return append(appendFrameHeader(b, frameHeader{length: len(p), kind: framePing, flags: flagAck}), p...)
			})
		}
	case frameGoAway:
		if len(p) >= 8 {
			return fmt.Errorf("the server goes away: HTTP/2 error %d %q", binary.BigEndian.Uint32(p[4:]), p[8:])
		}
	case frameWindowUpdate:
		return c.windowUpdate(h, p)
	}
	return nil
}

// control buffers a frame that belongs to no call.
func (c *conn) control(add func([]byte) []byte) {
	c.mu.Lock()
	c.out = add(c.out)
	c.mu.Unlock()
}

func (c *conn) settings(h frameHeader, p []byte) error {
	if h.flags&flagAck != 0 {
		return nil
	}
	if len(p)%6 != 0 {
		return fmt.Errorf("settings of %d bytes", len(p))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(p) > 0; p = p[6:] {
		value := binary.BigEndian.Uint32(p[2:])
		switch binary.BigEndian.Uint16(p) {
		case settingMaxStreams:
			c.maxStreams = value
		case settingInitialWindow:
			for _, s := range c.streams {
				s.window += int64(value) - c.initial
			}
			c.initial = int64(value)
			c.resumeLocked()
		}
	}
	c.out = appendFrameHeader(c.out, frameHeader{kind: frameSettings, flags: flagAck})
	if !c.greeted {
		c.greeted = true
		close(c.ready)
	}
	return nil
}

// flush sends the buffered frames. An error ends the connection and its calls.
func (c *conn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken != nil {
		return c.broken
	}
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.net.Write(c.out)
	c.out = c.out[:0]
	if err != nil {
		c.broken = err
		c.writable.Broadcast()
		_ = c.net.Close() // so that the reader goroutine ends the calls in flight
	}
	return err
}

// closeAll closes connections, all at once.
func closeAll(conns []*conn) {
	for _, c := range conns {
		c.fail(errClosed)
	}
	for _, c := range conns {
		<-c.done
	}
}

// tlsAlertRecord is the first byte of a TLS alert.
const tlsAlertRecord = 0x15

// connectTimeout is how long a server may take to accept a connection.
const connectTimeout = 30 * time.Second
