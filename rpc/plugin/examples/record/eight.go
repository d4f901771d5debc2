package record

import "math/bits"

// Testing eight bytes at a time scans prose about ten times faster. It matters most in WebAssembly, where branches are
// expensive.

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// Eight returns s[i:i+8] as a little-endian word.
func Eight(s string, i int) uint64 {
	s = s[i : i+8]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 | uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// Below sets the high bit of the bytes of x that are less than n, which is at most 128. Only the lowest set bit is
// reliable. The result is 0 if no byte matches.
func Below(x uint64, n byte) uint64 { return (x - ones*uint64(n)) &^ x & highs }

// Equal marks bytes that are c, as [Below] does.
func Equal(x uint64, c byte) uint64 { return Below(x^ones*uint64(c), 1) }

// Foreign marks bytes that are not ASCII.
func Foreign(x uint64) uint64 { return x & highs }

// Next returns the offset of the first matching byte at or after i, or len(text). find tests eight bytes at once, and
// is tests a single byte.
func Next(text string, i int, find func(uint64) uint64, is func(byte) bool) int {
	for ; i+8 <= len(text); i += 8 {
		if marks := find(Eight(text, i)); marks != 0 {
			return i + bits.TrailingZeros64(marks)/8
		}
	}
	for i < len(text) && !is(text[i]) {
		i++
	}
	return i
}
