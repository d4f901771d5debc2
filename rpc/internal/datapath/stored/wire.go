package stored

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// EncodedType returns the type of an encoded node, which is among its first fields.
func EncodedType(wire []byte) pb.NodeType {
	const typeField = 2
	for {
		number, _, size := protowire.ConsumeField(wire)
		if size < 0 {
			return pb.NodeType_NODE_TYPE_UNSPECIFIED
		}
		if number == typeField {
			value, _ := protowire.ConsumeVarint(wire[protowire.SizeTag(number):])
			return pb.NodeType(value) // #nosec G115 -- it was encoded from a NodeType
		}
		wire = wire[size:]
	}
}

// EncodedField returns the first string, bytes or message in an encoded message that has one of the field numbers.
func EncodedField(wire []byte, numbers ...protowire.Number) (value []byte, found bool) {
	for {
		number, kind, size := protowire.ConsumeField(wire)
		if size < 0 {
			return nil, false
		}
		if kind == protowire.BytesType && slices.Contains(numbers, number) {
			value, _ = protowire.ConsumeBytes(wire[protowire.SizeTag(number):])
			return value, true
		}
		wire = wire[size:]
	}
}
