package module

import "fmt"

// instruction returns the length of the first instruction in code. It rejects any outside WebAssembly 2.0, which could
// not be metered.
func instruction(code []byte) (int, error) {
	r := reader{code: code[1:]}
	switch op := code[0]; {
	case op <= 0x01, op == 0x05, op == 0x0b, op == 0x0f, op == 0x1a, op == 0x1b, op >= 0x45 && op <= 0xc4, op == 0xd1:
	case op >= 0x02 && op <= 0x04, op == 0x0c, op == 0x0d, op == 0x10, op >= 0x20 && op <= 0x26, op >= 0x3f && op <= 0x42, op == 0xd0, op == 0xd2:
		r.numbers(1)
	case op == 0x0e: // br_table
		r.numbers(r.number() + 1)
	case op == 0x1c: // select with types
		r.bytes(r.number())
	case op == 0x11, op >= 0x28 && op <= 0x3e:
		r.numbers(2)
	case op == 0x43:
		r.bytes(4)
	case op == 0x44:
		r.bytes(8)
	case op == opBulk:
		r.bulk()
	case op == 0xfd:
		r.vector()
	default:
		return 0, fmt.Errorf("%w: instruction %#x", ErrInvalid, op)
	}
	if r.bad {
		return 0, fmt.Errorf("%w: truncated instruction %#x", ErrInvalid, code[0])
	}
	return len(code) - len(r.code), nil
}

// reader takes the operands of an instruction from the front of code.
type reader struct {
	code []byte
	bad  bool
}

func (r *reader) bytes(n int) {
	if n < 0 || n > len(r.code) {
		r.bad = true
		return
	}
	r.code = r.code[n:]
}

// numbers skips n numbers, signed or unsigned.
func (r *reader) numbers(n int) {
	for ; n > 0 && !r.bad; n-- {
		size := 1
		for size <= len(r.code) && r.code[size-1] >= 0x80 {
			size++
		}
		r.bytes(size)
	}
}

func (r *reader) number() int {
	n, rest, err := cutCount(r.code)
	if err != nil {
		r.bad = true
		return 0
	}
	r.code = rest
	return int(n)
}

// bulk skips the operands of an instruction with prefix 0xfc: conversions, and memory and table operations.
func (r *reader) bulk() {
	if len(r.code) == 0 || r.code[0] > 0x11 {
		r.bad = true
		return
	}
	op := r.number()
	switch op {
	case 0x08, 0x0a, 0x0c, 0x0e:
		r.numbers(2)
	case 0x09, 0x0b, 0x0d, 0x0f, 0x10, 0x11:
		r.numbers(1)
	}
}

// vector skips the operands of an instruction with prefix 0xfd.
func (r *reader) vector() {
	switch op := r.number(); {
	case op <= 0x0b, op == 0x5c, op == 0x5d: // load, store
		r.numbers(2)
	case op == 0x0c, op == 0x0d: // constant, shuffle
		r.bytes(16)
	case op >= 0x15 && op <= 0x22: // lanes
		r.bytes(1)
	case op >= 0x54 && op <= 0x5b: // load and store of a lane
		r.numbers(2)
		r.bytes(1)
	case op > 0xff:
		r.bad = true
	}
}
