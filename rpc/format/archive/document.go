package archive

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jsonstream"
)

// The parts of a document, which is one JSON object in this order.
const (
	documentBegin   = `{"format":"` + Format + `","manifest":`
	documentPayload = `,"payload":"`
	documentEnd     = `"}`
)

// encodedAtOnce is how many payload bytes are encoded at a time. It is a multiple of three, so that base64 padding
// appears only at the end.
const encodedAtOnce = 48 << 10

// Document returns an archive as a stream of one JSON object, with the payload in base64, and the stream's length.
func Document(m Manifest, payload io.Reader) (io.Reader, int64, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, 0, fmt.Errorf("manifest of %s: %w", m.ArchiveID, err)
	}
	begin := documentBegin + string(text) + documentPayload
	size := int64(len(begin)) + (m.PayloadBytes+2)/3*4 + int64(len(documentEnd))
	return io.MultiReader(strings.NewReader(begin), &encoder{in: payload}, strings.NewReader(documentEnd)), size, nil
}

// An encoder encodes what it reads as base64.
type encoder struct {
	in         io.Reader
	raw, ready []byte
	buffer     []byte
	err        error
}

func (e *encoder) Read(p []byte) (int, error) {
	if len(e.ready) == 0 && e.err == nil {
		if e.raw == nil {
			e.raw, e.buffer = make([]byte, encodedAtOnce), make([]byte, base64.StdEncoding.EncodedLen(encodedAtOnce))
		}
		var n int
		n, e.err = io.ReadFull(e.in, e.raw)
		if errors.Is(e.err, io.ErrUnexpectedEOF) {
			e.err = io.EOF
		}
		if e.err == nil || errors.Is(e.err, io.EOF) {
			e.ready = e.buffer[:base64.StdEncoding.EncodedLen(n)]
			base64.StdEncoding.Encode(e.ready, e.raw[:n])
		}
	}
	if len(e.ready) == 0 {
		return 0, e.err
	}
	n := copy(p, e.ready)
	e.ready = e.ready[n:]
	return n, nil
}

// ReadDocument reads the archive that is the next value of a JSON stream. It returns the manifest, and the payload as a
// stream whose io.EOF means that the whole object has been consumed. Members may come in any order, but the payload
// must follow the format and the manifest, because it is not buffered.
func ReadDocument(from *jsonstream.Reader) (Manifest, io.Reader, error) {
	var m Manifest
	var format string
	var seen bool
	if err := from.Object(); err != nil {
		return m, nil, fmt.Errorf("%w: %w", ErrFormat, err)
	}
	for {
		name, more, err := from.Member()
		if err == nil && !more {
			err = errors.New("there is no payload")
		}
		if err == nil {
			switch name {
			case "format":
				err = from.Decode(&format, maxText)
			case "manifest":
				var raw []byte
				if raw, err = from.Value(MaxManifestBytes); err == nil {
					m, err = ParseManifest(raw)
				}
				seen = true
			case "payload":
				return documentBody(from, m, format, seen)
			default:
				err = from.Copy(io.Discard)
			}
		}
		if err != nil {
			return Manifest{}, nil, fmt.Errorf("%w: %w", ErrFormat, err)
		}
	}
}

func documentBody(from *jsonstream.Reader, m Manifest, format string, seen bool) (Manifest, io.Reader, error) {
	if format != Format {
		return Manifest{}, nil, fmt.Errorf("%w: format before the payload is %q", ErrFormat, format)
	}
	if !seen {
		return Manifest{}, nil, fmt.Errorf("%w: there is no manifest before the payload", ErrFormat)
	}
	text, err := from.Text()
	if err != nil {
		return Manifest{}, nil, fmt.Errorf("%w: payload: %w", ErrFormat, err)
	}
	return m, &documentPayloadReader{from: from, base64: base64.NewDecoder(base64.StdEncoding, text)}, nil
}

type documentPayloadReader struct {
	from   *jsonstream.Reader
	base64 io.Reader
	err    error
}

func (r *documentPayloadReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.base64.Read(p)
	switch {
	case errors.Is(err, io.EOF):
		err = r.rest()
	case errors.Is(err, jsonstream.ErrSyntax) || errors.As(err, new(base64.CorruptInputError)):
		err = fmt.Errorf("%w: payload: %w", ErrDamaged, err)
	}
	r.err = err
	return n, err
}

// rest skips the members that follow the payload.
func (r *documentPayloadReader) rest() error {
	for {
		name, more, err := r.from.Member()
		if err == nil && !more {
			return io.EOF
		}
		isDuplicate := name == "manifest" || name == "format" || name == "payload"
		if err == nil && isDuplicate {
			err = fmt.Errorf("duplicate %s", name)
		}
		if err == nil {
			err = r.from.Copy(io.Discard)
		}
		if err != nil {
			return fmt.Errorf("%w: after the payload: %w", ErrDamaged, err)
		}
	}
}
