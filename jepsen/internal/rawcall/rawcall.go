// Package rawcall lists the calls of the published contract and lets a test send arbitrary bytes to them.
//
// It knows only the descriptors of the API. The conformance suite and the hostile-input run share it.
package rawcall

import (
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Methods returns the calls of MemoryGraphService and GraphTransferService.
func Methods() []protoreflect.MethodDescriptor {
	var all []protoreflect.MethodDescriptor
	for _, file := range []protoreflect.FileDescriptor{
		graphpb.File_llm_memory_graph_v1_memory_graph_proto, graphpb.File_llm_memory_graph_v1_transfer_proto,
	} {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				all = append(all, methods.Get(j))
			}
		}
	}
	return all
}

// Path returns the name of a call on the wire.
func Path(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}

// Precise reports whether a code says what is wrong with a request, or that nothing is.
func Precise(code codes.Code) bool {
	return slices.Contains([]codes.Code{
		codes.OK, codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition,
		codes.ResourceExhausted, codes.OutOfRange, codes.Aborted,
	}, code)
}

// Codec sends and receives a *[]byte unchanged.
type Codec struct{}

// Marshal implements encoding.Codec.
func (Codec) Marshal(v any) ([]byte, error) {
	b, ok := v.(*[]byte)
	if !ok {
		return nil, fmt.Errorf("send raw bytes: got %T", v)
	}
	return *b, nil
}

// Unmarshal implements encoding.Codec.
func (Codec) Unmarshal(data []byte, v any) error {
	b, ok := v.(*[]byte)
	if !ok {
		return fmt.Errorf("receive raw bytes: got %T", v)
	}
	*b = slices.Clone(data)
	return nil
}

// Name implements encoding.Codec.
func (Codec) Name() string { return "proto" }
