package admission

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Approximate memory overhead of decoded fields, in bytes. An empty message in a list can be a hundred times as large
// in memory as on the wire.
const (
	messageOverhead = 64
	fieldOverhead   = 16
	entryCost       = 128 // of a map
	listOverhead    = 48  // for each element: a list is copied as it grows
	// maxDecodedBytes is far above any request that respects the limits on its lists and maps.
	maxDecodedBytes = 64 << 20
	// maxDecodedExportBytes is the same for OTLP. Together with the encoded export, it fits the default budget.
	maxDecodedExportBytes = 3 * maxExportBytes
	// maxSizeDepth is how deep the estimate looks: a level of a JSON value takes three. Anything deeper is assumed to
	// grow by worstExpansion, as a list of empty messages does.
	maxSizeDepth   = 256
	worstExpansion = 100
	// Requests up to this size are not scanned. It covers a short prompt, and a hundredfold expansion of it is
	// harmless.
	tinyRequestBytes = 512
)

// decodedLimit returns the highest decodedSize that a request may have.
func decodedLimit(d protoreflect.MessageDescriptor) int {
	if MaxRequestBytes(d) == maxExportBytes {
		return maxDecodedExportBytes
	}
	return maxDecodedBytes
}

// decodedSize estimates the memory that a message takes once decoded. It counts known fields only, since others are
// discarded. It stops at malformed bytes, which the decoder will report, and once the estimate exceeds every limit.
func decodedSize(b []byte, d protoreflect.MessageDescriptor, depth int) int {
	size := messageOverhead + fieldOverhead*d.Fields().Len()
	for len(b) > 0 && size <= maxDecodedExportBytes {
		number, wire, n := protowire.ConsumeTag(b)
		if n < 0 {
			return size
		}
		b = b[n:]
		n = protowire.ConsumeFieldValue(number, wire, b)
		if n < 0 {
			return size
		}
		if f := d.Fields().ByNumber(number); f != nil {
			size += decodedField(b[:n], f, wire, depth)
		}
		b = b[n:]
	}
	return size
}

func decodedField(value []byte, f protoreflect.FieldDescriptor, wire protowire.Type, depth int) int {
	if wire != protowire.BytesType {
		return fieldOverhead
	}
	body, _ := protowire.ConsumeBytes(value)
	switch {
	case f.Message() != nil && depth == 0:
		return fieldOverhead + worstExpansion*len(body)
	case f.IsMap() && f.MapValue().Message() == nil:
		return entryCost + len(body)
	case f.Message() == nil && f.IsList() && f.IsPacked():
		return fieldOverhead + 8*len(body)
	case f.IsList() && f.Message() == nil:
		return listOverhead + len(body)
	case f.Message() == nil:
		return fieldOverhead + len(body)
	default:
		return fieldOverhead + decodedSize(body, f.Message(), depth-1)
	}
}
