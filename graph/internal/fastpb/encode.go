package fastpb

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// stackKeys is how many keys of a map are sorted without an allocation.
const stackKeys = 16

func putVarint[T ~int | ~int32 | ~int64 | ~uint32 | ~uint64](b []byte, v T) []byte {
	return protowire.AppendVarint(b, uint64(v))
}

func putString(b []byte, v string) []byte { return protowire.AppendString(b, v) }

func putBytes(b, v []byte) []byte { return protowire.AppendBytes(b, v) }

func putBool(b []byte, v bool) []byte { return putVarint(b, protowire.EncodeBool(v)) }

func putDouble(b []byte, v float64) []byte { return protowire.AppendFixed64(b, math.Float64bits(v)) }

// isPositiveZero reports whether v is the default. Negative zero is encoded.
func isPositiveZero(v float64) bool { return math.Float64bits(v) == 0 }

func putMessage[M any](b []byte, m M, appendBody func([]byte, M) []byte) []byte {
	b = reserveLength(b)
	return setLength(appendBody(b, m), len(b))
}

// reserveLength appends one byte for a length, which is enough for most.
func reserveLength(b []byte) []byte { return append(b, 0) }

// setLength writes the length of b[start:] before it, and moves that body if the reserved byte is not enough.
func setLength(b []byte, start int) []byte {
	body := b[start:]
	if more := protowire.SizeVarint(uint64(len(body))) - 1; more > 0 {
		b = append(b, make([]byte, more)...)
		copy(b[start+more:], body)
	}
	putVarint(b[:start-1], len(body))
	return b
}

// sortedStringKeys returns the keys of m in canonical order. keys is an empty buffer.
func sortedStringKeys[V any](keys []string, m map[string]V) []string {
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// sortedVarintKeys is sortedStringKeys for numbers. Their canonical order is that of their decimal text.
func sortedVarintKeys[V any](keys []uint32, m map[uint32]V) []uint32 {
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b uint32) int {
		return cmp.Compare(strconv.FormatUint(uint64(a), 10), strconv.FormatUint(uint64(b), 10))
	})
	return keys
}
