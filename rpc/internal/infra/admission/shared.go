package admission

import (
	"sync"

	protobuf "google.golang.org/protobuf/proto"
)

// A Format is a way to send a message.
type Format int

// The formats of a [Shared] reply.
const (
	Protobuf Format = iota
	NDJSON
	ServerSentEvent
	formats
)

// A Shared is a reply that many streams send, and that is encoded once in each format. Its message must not be modified.
// It must hold no node, because the interceptors that filter nodes recognize a reply by its Go type, which it hides.
type Shared struct {
	protobuf.Message
	encodings [formats]struct {
		once  sync.Once
		bytes []byte
		err   error
	}
}

// Encode returns the message in a format, and calls encode if that is the first request for it. The result must not be
// modified.
func (s *Shared) Encode(f Format, encode func(protobuf.Message) ([]byte, error)) ([]byte, error) {
	e := &s.encodings[f]
	e.once.Do(func() { e.bytes, e.err = encode(s.Message) })
	return e.bytes, e.err
}
