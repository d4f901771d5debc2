// Package fastpb encodes, sizes and decodes commands and records with generated code instead of reflection.
//
// The generated code handles regular input only. Anything else, such as an unknown field, invalid UTF-8 or a message
// without generated code, goes to the protobuf library, so results and errors are the library's. The package depends
// only on the messages. proto/DESIGN.md has the reasons for it.
package fastpb

import "google.golang.org/protobuf/proto"

// AppendCanonical appends the encoding that graph.Encode defines. ok is false if m has no generated encoder.
func AppendCanonical(b []byte, m proto.Message) (_ []byte, ok bool) { return appendAny(b, m) }

// Size is [proto.Size].
func Size(m proto.Message) int {
	var s sizer
	size := sizeAny(&s, m)
	if s.failed {
		return proto.Size(m)
	}
	return size
}

// Marshal is [proto.Marshal], except that fields and map entries may be in another order.
func Marshal(m proto.Message) ([]byte, error) {
	s := sizer{checkUTF8: true}
	size := sizeAny(&s, m)
	if s.failed {
		return proto.Marshal(m)
	}
	b, _ := appendAny(make([]byte, 0, size), m) // every message with a size function has an encoder
	return b, nil
}

// Unmarshal is [proto.Unmarshal]. m shares no memory with b.
func Unmarshal(b []byte, m proto.Message) error {
	proto.Reset(m)
	d := decoder{input: b, end: len(b)}
	decodeAny(&d, m)
	if d.failed {
		return proto.Unmarshal(b, m)
	}
	return nil
}
