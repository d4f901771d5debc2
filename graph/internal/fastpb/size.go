package fastpb

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// A sizer returns the encoded sizes of values, without their tags.
type sizer struct {
	checkUTF8 bool
	// failed is set if the message is left to the library.
	failed bool
}

// requireKnown fails if m has unknown fields, which the generated encoder would drop.
func (s *sizer) requireKnown(m proto.Message) {
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		s.failed = true
	}
}

func (s *sizer) ofString(v string) int {
	if s.checkUTF8 && !utf8.ValidString(v) {
		s.failed = true
	}
	return delimited(len(v))
}

func (*sizer) ofBytes(v []byte) int  { return delimited(len(v)) }
func (*sizer) ofVarint(v uint64) int { return protowire.SizeVarint(v) }
func (*sizer) ofDouble(float64) int  { return protowire.SizeFixed64() }
func (*sizer) ofBool(bool) int       { return 1 }

// delimited returns the size of a body with its length.
func delimited(body int) int { return protowire.SizeBytes(body) }
