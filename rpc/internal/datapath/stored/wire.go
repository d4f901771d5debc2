package stored

import (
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
