// Package rawcall lets a test reach every method of the API and OTLP, also with arbitrary bytes.
package rawcall

import (
	"fmt"
	"slices"
	"strings"

	_ "go.opentelemetry.io/proto/otlp/collector/logs/v1"    // registers the service
	_ "go.opentelemetry.io/proto/otlp/collector/metrics/v1" // registers the service
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Client is a graph client that is also a connection, for the other services.
type Client struct {
	graphgrpc.MemoryGraphServiceClient
	grpc.ClientConnInterface
}

// NewClient returns the client of a connection.
func NewClient(conn grpc.ClientConnInterface) Client {
	return Client{MemoryGraphServiceClient: graphgrpc.NewMemoryGraphServiceClient(conn), ClientConnInterface: conn}
}

// Methods returns the methods of every service of the API and of OTLP, sorted by path.
func Methods() []protoreflect.MethodDescriptor {
	var all []protoreflect.MethodDescriptor
	for _, name := range []protoreflect.FullName{
		"llm.memory.graph.v1", "opentelemetry.proto.collector.trace.v1", "opentelemetry.proto.collector.logs.v1",
		"opentelemetry.proto.collector.metrics.v1",
	} {
		protoregistry.GlobalFiles.RangeFilesByPackage(name, func(file protoreflect.FileDescriptor) bool {
			for i := range file.Services().Len() {
				methods := file.Services().Get(i).Methods()
				for j := range methods.Len() {
					all = append(all, methods.Get(j))
				}
			}
			return true
		})
	}
	slices.SortFunc(all, func(a, b protoreflect.MethodDescriptor) int { return strings.Compare(Path(a), Path(b)) })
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
