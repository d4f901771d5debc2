package admission

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// http2Frame is a frame as bytes.
func http2Frame(kind, flags byte, stream uint32, payload []byte) []byte {
	n := len(payload)
	b := []byte{byte(n >> 16), byte(n >> 8), byte(n), kind, flags}
	return append(binary.BigEndian.AppendUint32(b, stream), payload...)
}

// message is a gRPC message with its prefix.
func message(n int) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(n)), make([]byte, n)...)
}

// twoOpenStreams returns the first bytes of a connection that opens two streams.
func twoOpenStreams() []byte {
	return slices.Concat([]byte(http2Preface), http2Frame(frameHeaders, 0, 1, nil), http2Frame(frameHeaders, 0, 3, nil))
}

// Data can be in flight when the server ends a stream. gRPC discards it.
func TestDataForAnEndedStreamIsNotCounted(t *testing.T) {
	for name, end := range map[string][]byte{
		"trailers": http2Frame(frameHeaders, flagEndStream, 1, []byte("x")), "reset": http2Frame(frameReset, 0, 1, make([]byte, 4)),
	} {
		tracker := newConnTracker(1<<40, nil)
		late := slices.Concat(http2Frame(frameData, 0, 1, message(9)[:6]), http2Frame(frameData, 0, 3, message(9)[:7]))
		in := bytes.NewReader(append(twoOpenStreams(), late...))
		conn := tracker.wrap(fragmentingConn{in, nil})
		read := func(n int) {
			if _, err := conn.Read(make([]byte, n)); err != nil {
				t.Fatal(err)
			}
		}
		read(len(twoOpenStreams()))
		if _, err := conn.Write(end); err != nil {
			t.Fatal(err)
		}
		read(len(late))
		if got := tracker.bytes.Load(); got != partialCost+7 {
			t.Errorf("%s: %d bytes are counted, want those of the other stream", name, got)
		}
	}
}

func padded(data []byte, padding int) []byte {
	return slices.Concat([]byte{byte(padding)}, data, make([]byte, padding))
}

// However the input is fragmented, exactly the incomplete messages are counted in the end.
func TestPartialMessagesAreCounted(t *testing.T) {
	const five = partialCost + 5
	for name, c := range map[string]struct {
		in, out []byte
		want    int64
	}{
		"nothing":              {in: http2Frame(0x4, 0, 0, make([]byte, 12))},
		"complete":             {in: http2Frame(frameData, 0, 1, message(100))},
		"empty":                {in: http2Frame(frameData, 0, 1, message(0))},
		"two in a frame":       {in: http2Frame(frameData, 0, 1, append(message(10), message(20)...))},
		"begun":                {in: http2Frame(frameData, 0, 1, message(100)[:60]), want: five + 55},
		"second begun":         {in: http2Frame(frameData, 0, 1, append(message(10), message(20)[:7]...)), want: five + 2},
		"prefix alone":         {in: http2Frame(frameData, 0, 1, message(9)[:3]), want: partialCost + 3},
		"two streams":          {in: append(http2Frame(frameData, 0, 1, message(9)[:6]), http2Frame(frameData, 0, 3, message(9)[:7])...), want: 2*five + 3},
		"completed":            {in: append(http2Frame(frameData, 0, 1, message(100)[:60]), http2Frame(frameData, 0, 1, message(100)[60:])...)},
		"padded":               {in: http2Frame(frameData, flagPadded, 1, padded(message(100)[:60], 200)), want: five + 55},
		"padding too long":     {in: http2Frame(frameData, flagPadded, 1, []byte{255, 1, 2})},
		"padded without any":   {in: http2Frame(frameData, flagPadded, 1, nil)},
		"ended":                {in: http2Frame(frameData, flagEndStream, 1, message(100)[:60])},
		"ended by headers":     {in: append(http2Frame(frameData, 0, 1, message(9)[:6]), http2Frame(frameHeaders, flagEndStream, 1, []byte("x"))...)},
		"reset":                {in: append(http2Frame(frameData, 0, 1, message(9)[:6]), http2Frame(frameReset, 0, 1, make([]byte, 4))...)},
		"another reset":        {in: append(http2Frame(frameData, 0, 1, message(9)[:6]), http2Frame(frameReset, 0, 3, make([]byte, 4))...), want: five + 1},
		"answered":             {in: http2Frame(frameData, 0, 1, message(9)[:6]), out: http2Frame(frameHeaders, flagEndStream, 1, []byte("x"))},
		"reset by us":          {in: http2Frame(frameData, 0, 1, message(9)[:6]), out: http2Frame(frameReset, 0, 1, make([]byte, 4))},
		"headers only by us":   {in: http2Frame(frameData, 0, 1, message(9)[:6]), out: http2Frame(frameHeaders, 0, 1, []byte("x")), want: five + 1},
		"acknowledged, no end": {in: http2Frame(frameData, 0, 1, message(9)[:6]), out: http2Frame(0x4, flagEndStream, 0, nil), want: five + 1},
	} {
		t.Run(name, func(t *testing.T) {
			tracker := newConnTracker(1<<40, nil)
			in, out := append(twoOpenStreams(), c.in...), c.out
			for seed := range uint64(20) {
				random := rand.New(rand.NewPCG(seed, 1))
				conn := tracker.wrap(fragmentingConn{bytes.NewReader(in), random})
				for read := 0; read < len(in); {
					n, err := conn.Read(make([]byte, 1+random.IntN(len(in))))
					if err != nil {
						t.Fatal(err)
					}
					read += n
				}
				for rest := out; len(rest) > 0; {
					n := 1 + random.IntN(len(rest))
					if _, err := conn.Write(rest[:n]); err != nil {
						t.Fatal(err)
					}
					rest = rest[n:]
				}
				if got := tracker.bytes.Load(); got != c.want {
					t.Fatalf("seed %d: %d bytes are counted, want %d", seed, got, c.want)
				}
				if err := conn.Close(); err != nil {
					t.Fatal(err)
				}
				if left := tracker.bytes.Load(); left != 0 || len(tracker.conns) != 0 {
					t.Fatalf("seed %d: %d bytes of %d connections are left after all", seed, left, len(tracker.conns))
				}
			}
		})
	}
}

// fragmentingConn reads in fragments of random size and discards what is written.
type fragmentingConn struct {
	from   *bytes.Reader
	random *rand.Rand
}

func (p fragmentingConn) Read(b []byte) (int, error) {
	if p.random != nil {
		b = b[:1+p.random.IntN(len(b))]
	}
	return p.from.Read(b)
}
func (p fragmentingConn) Write(b []byte) (int, error)      { return len(b), nil }
func (p fragmentingConn) Close() error                     { return nil }
func (p fragmentingConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (p fragmentingConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (p fragmentingConn) SetDeadline(time.Time) error      { return nil }
func (p fragmentingConn) SetReadDeadline(time.Time) error  { return nil }
func (p fragmentingConn) SetWriteDeadline(time.Time) error { return nil }

// FuzzFrames checks that no input breaks the count of partial bytes, and that a closed connection holds none.
func FuzzFrames(f *testing.F) {
	f.Add(http2Frame(frameData, flagPadded, 1, padded(message(100)[:60], 20)), http2Frame(frameReset, 0, 1, make([]byte, 4)))
	f.Add(http2Frame(frameData, 0, 1, append(message(10), message(20)[:7]...)), []byte{})
	f.Fuzz(func(t *testing.T, in, out []byte) {
		tracker := newConnTracker(1<<40, nil)
		conn := tracker.wrap(fragmentingConn{bytes.NewReader(append(twoOpenStreams(), in...)), rand.New(rand.NewPCG(1, 1))}).(*trackedConn)
		for {
			n, err := conn.Read(make([]byte, 7))
			if err != nil {
				break
			}
			held := tracker.bytes.Load()
			if held < 0 || held > int64(len(in)+len(twoOpenStreams()))*(partialCost+1) || held != conn.held || int(conn.numOpen.Load()) != len(conn.open) {
				t.Fatalf("%d bytes are counted of %d, after %d", held, len(in), n)
			}
		}
		if _, err := conn.Write(out); err != nil {
			t.Fatal(err)
		}
		if err := conn.Close(); err != nil || tracker.bytes.Load() != 0 {
			t.Fatalf("%v: %d bytes are left", err, tracker.bytes.Load())
		}
	})
}

// Connections are closed until enough of the budget is free. Those that hold nothing stay open.
func TestTheHeaviestConnectionIsClosedFirst(t *testing.T) {
	var closed []int64
	// The limit is lowered afterwards. A Read over the limit would evict by the real ages, which depend on scheduling.
	tracker := newConnTracker(20_000, func(_ net.Addr, bytes int64) { closed = append(closed, bytes) })
	for _, held := range []int{3000, 100, 0, 4000, 2000} {
		sent := append(twoOpenStreams(), http2Frame(frameData, 0, 1, message(held)[:max(held, 5)])...)
		conn := tracker.wrap(fragmentingConn{bytes.NewReader(sent), nil})
		if _, err := conn.Read(make([]byte, len(sent))); err != nil {
			t.Fatal(err)
		}
	}
	tracker.limit = 10_000
	tracker.evict(time.Now().Add(time.Hour))
	if diff := cmp.Diff([]int64{4000 + partialCost}, closed); diff != "" || tracker.bytes.Load() > 10_000 {
		t.Errorf("%d bytes are held now; closed, -want +got:\n%s", tracker.bytes.Load(), diff)
	}
	tracker.evict(time.Now().Add(time.Hour))
	if len(closed) != 1 {
		t.Errorf("closed %d", closed)
	}
}

func TestOneMessageAboveTheLimitFitsAtATime(t *testing.T) {
	closed := 0
	tracker := newConnTracker(10_000, func(net.Addr, int64) { closed++ })
	for i, step := range []struct {
		bytes  int
		evicts bool
	}{{30_000, false}, {500, false}, {30_000, true}} {
		sent := append(twoOpenStreams(), http2Frame(frameData, 0, 1, message(step.bytes)[:step.bytes])...)
		if _, err := tracker.wrap(fragmentingConn{bytes.NewReader(sent), nil}).Read(make([]byte, len(sent))); err != nil {
			t.Fatal(err)
		}
		if (closed > 0) != step.evicts || tracker.bytes.Load() > tracker.limit {
			t.Errorf("after message %d: %d connections closed, %d bytes counted", i, closed, tracker.bytes.Load())
		}
	}
}

// secureConn is a connection whose Close would block, as that of a TLS connection can.
type secureConn struct {
	net.Conn
	closes, aborts int
}

func (c *secureConn) Close() error { c.closes++; return nil }
func (c *secureConn) Abort() error { c.aborts++; return nil }

func TestTheTrackerAbortsTLSConnections(t *testing.T) {
	in := append(twoOpenStreams(), http2Frame(frameData, 0, 1, message(100)[:60])...)
	pipe, _ := net.Pipe()
	secure := &secureConn{Conn: struct {
		io.Reader
		addressed
	}{bytes.NewReader(in), addressed{pipe}}}
	tracker := newConnTracker(1, func(net.Addr, int64) {})
	tracker.onUnreadClose = func(net.Addr) {}
	conn := tracker.wrap(secure).(*trackedConn)
	if _, err := conn.Read(make([]byte, len(in))); err != nil {
		t.Fatal(err)
	}
	conn.addUnsent(&unsentReply{})
	tracker.closeUnread(time.Now())
	if secure.aborts != 2 || secure.closes != 0 {
		t.Errorf("got %d aborts and %d closes under the tracker's lock, want 2 and 0", secure.aborts, secure.closes)
	}
}

// addressed supplies the methods of a connection that a struct beside it does not override.
type addressed struct{ net.Conn }
