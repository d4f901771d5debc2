package gateway

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/compression"
)

// Limits of one message of a request body, after decompression.
const (
	// JSON may be this many times the size limit of the message, because escapes and field names inflate it.
	jsonInflation = 4
	maxBodyBytes  = 64 << 20
	maxJSONDepth  = 200
	// maxJSONValues bounds the memory of a decoded message, at about bytesPerValue each: `{},` is 3 bytes of JSON.
	maxJSONValues = 1_000_000
	bytesPerValue = 100
)

const readChunkBytes = 32 << 10

// mediaType returns the Content-Type of the request without its parameters.
func (x *exchange) mediaType() string {
	name, _, _ := strings.Cut(x.r.Header.Get("Content-Type"), ";")
	return strings.ToLower(strings.TrimSpace(name))
}

// checkMediaType accepts as JSON what clients send when their user has set no type: curl a form, fetch plain text.
func (x *exchange) checkMediaType() error {
	switch t := x.mediaType(); {
	case t == "", t == "application/x-www-form-urlencoded", t == "text/plain", t == "application/jsonl", strings.HasSuffix(t, "json"):
		return nil
	case !x.isOTLP():
		return refusal(graph.Invalid, ReasonMediaType, "Content-Type %.80q is not supported; send %s", t, jsonType)
	case t != protobufType:
		return refusal(graph.Invalid, ReasonMediaType, "Content-Type %.80q is not supported; send %s or %s", t, protobufType, jsonType)
	}
	return nil
}

// A body reads the messages of a request. It counts their bytes as a partial request while they arrive, which also bounds
// what decompression produces.
type body struct {
	x       *exchange
	limit   int
	partial *admission.PartialBody
	// anyType accepts every Content-Type.
	anyType bool
	// in is nil until the first read.
	in *bufio.Reader
	// windowBytes is the memory of the decompressor, which counts like the message.
	windowBytes int
}

// Read reads the request as it was sent.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.x.r.Body.Read(p)
	b.x.consumed.Store(err == io.EOF)
	return n, err
}

func (x *exchange) newBody() *body {
	limit := x.gateway.cfg.MessageLimit(x.route.fullMethod)
	if x.mediaType() != protobufType {
		limit = min(limit*jsonInflation, maxBodyBytes)
	}
	return x.newBodyOf(limit)
}

func (x *exchange) newBodyOf(limit int) *body {
	from, _ := peer.FromContext(x.r.Context())
	return &body{x: x, limit: limit, partial: x.gateway.cfg.Admission.NewPartialBody(from.Addr, x.abortRead)}
}

// setReadDeadline bounds the reads of the body. It does nothing once the body has been read to its end: HTTP/1 then
// reads on to detect a closed connection, and a timeout would look like one.
func (x *exchange) setReadDeadline(t time.Time) {
	if x.hasUnreadBody() {
		_ = x.control.SetReadDeadline(t) // it fails only on a closed connection
	}
}

func (x *exchange) hasUnreadBody() bool { return x.r.Body != http.NoBody && !x.consumed.Load() }

// abortRead unblocks a read of the body from another goroutine.
func (x *exchange) abortRead() {
	x.aborted.Store(true)
	x.setReadDeadline(time.Now())
}

func (b *body) open() error {
	if err := b.x.checkMediaType(); err != nil && !b.anyType {
		return err
	}
	var in io.Reader = b
	size := readChunkBytes
	switch encoding := strings.ToLower(strings.Join(b.x.r.Header.Values("Content-Encoding"), ",")); encoding {
	case "", "identity":
		if n := b.x.r.ContentLength; n >= 0 {
			size = int(min(n, readChunkBytes))
		}
	default:
		decompressed, window, err := compression.NewReader(encoding, in)
		switch {
		case err == nil:
			in = decompressed
			b.windowBytes = window
		case errors.Is(err, compression.ErrUnsupported):
			b.x.w.Header().Set("Accept-Encoding", compression.Names)
			return refusal(graph.Invalid, ReasonMediaType, "Content-Encoding %.40q is not supported; use %s or none", encoding, compression.Names)
		case err != io.EOF: // which is an empty body
			return b.readError(err)
		}
	}
	b.in = bufio.NewReaderSize(in, size)
	return b.partial.Set(b.windowBytes)
}

// read returns the next message, which is the rest of the body unless scanner is set and finds its end. last is true at the
// end of the body.
func (b *body) read(scanner *jsonScanner) (message []byte, last bool, err error) {
	defer b.partial.Release()
	if b.in == nil {
		if err := b.open(); err != nil {
			return nil, false, err
		}
	}
	for {
		if _, err := b.in.Peek(1); err == io.EOF {
			return message, true, nil
		} else if err != nil {
			return nil, false, b.readError(err)
		}
		chunk, _ := b.in.Peek(b.in.Buffered())
		complete := false
		if scanner != nil {
			if chunk, complete, err = scanner.scan(chunk); err != nil {
				return nil, false, err
			}
		}
		if len(message)+len(chunk) > b.limit {
			return nil, false, b.tooLarge()
		}
		if err := b.refuseEarly(len(message), len(message)+len(chunk)); err != nil {
			return nil, false, err
		}
		if cap(message)-len(message) < len(chunk) {
			message = slices.Grow(message, max(len(chunk), min(len(message), b.expected()-len(message))))
		}
		message = append(message, chunk...)
		_, _ = b.in.Discard(len(chunk)) // they are buffered
		if err := b.partial.Set(b.windowBytes + len(message)); err != nil || complete {
			return message, false, err
		}
	}
}

// refuseEarly checks the queue when a message outgrows a small batch, so that a refusal costs no memory or decompression.
// It then discards the rest: a client whose upload fails may not read the reply.
func (b *body) refuseEarly(before, now int) error {
	if before > admission.SmallBatchBytes || now <= admission.SmallBatchBytes {
		return nil
	}
	err := b.x.ticket.CheckQueue(max(now, int(min(b.x.r.ContentLength, int64(b.limit)))))
	if err != nil {
		_, _ = io.CopyN(io.Discard, b, int64(b.limit)) // the refusal stands in any case
	}
	return err
}

// expected returns an upper bound of the size of a message.
func (b *body) expected() int {
	if n := b.x.r.ContentLength; n >= 0 && n < int64(b.limit) && b.x.r.Header.Get("Content-Encoding") == "" {
		return int(n)
	}
	return b.limit
}

func (b *body) tooLarge() error {
	return tooLarge("a message in the request body exceeds the limit of %d bytes after decompression", b.limit)
}

func (b *body) readError(err error) error {
	if failure := net.Error(nil); errors.As(err, &failure) && failure.Timeout() {
		evicted := b.partial.Set(0)
		return cmp.Or(evicted, refusal(graph.Invalid, ReasonRequestTimeout, "timed out waiting for the request body"))
	}
	return &graph.Error{Kind: graph.Invalid, Message: "cannot read the request body: " + err.Error()}
}

// A jsonScanner enforces the limits on the shape of one JSON message before it is decoded. It does not validate.
type jsonScanner struct {
	// split ends the message where its outermost object or array ends.
	split             bool
	depth, values     int
	inString, escaped bool
}

// scan returns the part of chunk that belongs to the message, and whether that completes it.
func (s *jsonScanner) scan(chunk []byte) (part []byte, complete bool, err error) {
	for i := 0; i < len(chunk); i++ {
		switch c := chunk[i]; {
		case s.inString:
			i += s.skipString(chunk[i:]) - 1
		case c == '"':
			s.inString = true
		case c == ',':
			s.values++
		case c == '{' || c == '[':
			s.values++
			s.depth++
			if s.depth > maxJSONDepth {
				return nil, false, &graph.Error{Kind: graph.Invalid, Message: "the JSON is nested more than 200 levels deep"}
			}
		case c == '}' || c == ']':
			s.depth--
			if s.depth <= 0 && s.split {
				return chunk[:i+1], true, s.checkValues()
			}
		}
	}
	return chunk, false, s.checkValues()
}

// skipString consumes the text of a string up to its next quote, and returns how many bytes that is, at least one.
func (s *jsonScanner) skipString(text []byte) int {
	if s.escaped {
		s.escaped = false
		return 1
	}
	end := bytes.IndexByte(text, '"')
	if end < 0 {
		end = len(text)
	}
	backslashes := 0
	for backslashes < end && text[end-1-backslashes] == '\\' {
		backslashes++
	}
	if end == len(text) {
		s.escaped = backslashes%2 == 1
		return end
	}
	s.inString = backslashes%2 == 1
	return end + 1
}

func (s *jsonScanner) checkValues() error {
	if s.values > maxJSONValues {
		return tooLarge("the JSON has more than %d values: split the request", maxJSONValues)
	}
	return nil
}
