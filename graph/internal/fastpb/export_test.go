package fastpb

import "google.golang.org/protobuf/proto"

// UsesLibrary reports whether encoding m, or decoding the result, is left to the library.
func UsesLibrary(m proto.Message) bool {
	s := sizer{checkUTF8: true}
	sizeAny(&s, m)
	b, _ := appendAny(nil, m)
	d := decoder{input: b, end: len(b)}
	decodeAny(&d, m.ProtoReflect().New().Interface())
	return s.failed || d.failed
}
