package fastpb

import (
	"bytes"
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// A decoder reads values in order. After a failure it reads nothing more, and returns zero values. It needs no
// depth limit, because a test ensures that no message with a generated decoder can contain itself.
type decoder struct {
	input []byte
	// input[pos:end] is the rest of the innermost message, map entry or packed list.
	pos, end int
	// failed is set if the input is left to the library.
	failed bool
}

func (d *decoder) fail() {
	d.failed = true
	d.end = d.pos
}

func (d *decoder) require(isRegular bool) {
	if !isRegular {
		d.fail()
	}
}

func (d *decoder) more() bool { return d.pos < d.end }

// enter limits the decoder to the next length-delimited value. The caller passes the result to leave.
func (d *decoder) enter() (outerEnd int) {
	outerEnd = d.end
	body := d.readDelimited()
	d.end = d.pos
	d.pos -= len(body)
	return outerEnd
}

func (d *decoder) leave(outerEnd int) {
	d.require(!d.more())
	if !d.failed {
		d.end = outerEnd
	}
}

// advance takes the length that a function of protowire has returned, which is negative for an error.
func (d *decoder) advance(n int) {
	if n < 0 {
		d.fail()
		return
	}
	d.pos += n
}

func (d *decoder) readVarint() uint64 {
	v, n := protowire.ConsumeVarint(d.input[d.pos:d.end])
	d.advance(n)
	return v
}

func (d *decoder) readDouble() float64 {
	v, n := protowire.ConsumeFixed64(d.input[d.pos:d.end])
	d.advance(n)
	return math.Float64frombits(v)
}

func (d *decoder) readDelimited() []byte {
	v, n := protowire.ConsumeBytes(d.input[d.pos:d.end])
	d.advance(n)
	return v
}

func (d *decoder) readBool() bool { return d.readVarint() != 0 }

func (d *decoder) readBytes() []byte { return bytes.Clone(d.readDelimited()) }

func (d *decoder) readString() string {
	v := d.readDelimited()
	d.require(utf8.Valid(v))
	return string(v)
}

func setEntry[K comparable, V any](m *map[K]V, k K, v V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[k] = v
}
