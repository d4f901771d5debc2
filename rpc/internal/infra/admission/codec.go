package admission

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	protobuf "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// codec wraps gRPC's protobuf codec. If a request does not decode, gRPC would answer INTERNAL; this codec records the
// error in the message instead, so that the server can answer INVALID_ARGUMENT and name the field. It discards unknown
// fields, and does not decode a large request that does not fit the budget.
type codec struct {
	encoding.CodecV2
	budget *budget
	// buffers are for large replies.
	buffers mem.BufferPool
}

func newCodec(b *budget) codec { return codec{encoding.GetCodecV2(proto.Name), b, newBuffers()} }

// Encoded is a reply that is already in the protobuf wire format. It must not be modified after it is sent.
type Encoded []byte

// Marshal encodes a reply, unless it is encoded already.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch v := v.(type) {
	case Encoded:
		return mem.BufferSlice{mem.SliceBuffer(v)}, nil
	case *Shared:
		encoded, err := v.Encode(Protobuf, protobuf.Marshal)
		return mem.BufferSlice{mem.SliceBuffer(encoded)}, err
	case *largeReply:
		return c.marshalLarge(v)
	default:
		return c.CodecV2.Marshal(v)
	}
}

// maxExportBytes is the limit that the OTLP specification recommends, and the highest of any request.
const maxExportBytes = 64 << 20

// MaxRequestBytes returns the size limit of a request message. Those that carry whole conversations have a higher one.
func MaxRequestBytes(d protoreflect.MessageDescriptor) int {
	switch d.FullName() {
	case "llm.memory.graph.v1.RecordCallRequest", "llm.memory.graph.v1.ImportRequest", "llm.memory.graph.v1.PutMediaRequest",
		"llm.memory.graph.v1.RecordCallsRequest":
		return graph.MaxCallBytes
	case "opentelemetry.proto.collector.metrics.v1.ExportMetricsServiceRequest",
		"opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest", "opentelemetry.proto.collector.logs.v1.ExportLogsServiceRequest":
		return maxExportBytes
	}
	return graph.MaxRequestBytes
}

func isOversized(v any, bytes int) bool {
	m, ok := v.(protobuf.Message)
	return ok && bytes > graph.MaxRequestBytes && bytes > MaxRequestBytes(m.ProtoReflect().Descriptor())
}

// Unmarshal never fails for a protobuf message. The receiver must take over the bytes reserved for the message
// (takeReserved) and check decodeError.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if deferred, ok := v.(*deferredRequest); ok {
		return deferred.receive(c, data)
	}
	m, ok := v.(protobuf.Message)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	if isOversized(m, data.Len()) {
		c.budget.release(takeReserved(m))
		protobuf.Reset(m)
		annotate(m, oversizedField, int64(data.Len()))
		return nil
	}
	reserved, ok := c.budget.reserveEncoded(m, data.Len())
	if !ok {
		return nil
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	size := data.Len()
	if size > tinyRequestBytes {
		size = decodedSize(buf.ReadOnlyData(), m.ProtoReflect().Descriptor(), maxSizeDepth)
	}
	reserved, ok = c.budget.reserveDecoded(m, reserved, size)
	if !ok {
		return nil
	}
	err := protobuf.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(buf.ReadOnlyData(), m)
	if err == nil {
		if reserved > 0 {
			annotate(m, reservedField, reserved)
		}
		return nil
	}
	c.budget.release(reserved)
	field, problem := findBadField(buf.ReadOnlyData(), m.ProtoReflect().Descriptor(), "")
	problem = cmp.Or(problem, "is malformed")
	protobuf.Reset(m)
	b := protowire.AppendTag(nil, decodeErrorField, protowire.BytesType)
	m.ProtoReflect().SetUnknown(protowire.AppendString(b, field+"\x00"+problem))
	return nil
}

// decodeError returns why the codec refused or could not decode a message, or nil if it decoded it.
func decodeError(v any) error {
	number, value := annotation(v)
	switch number {
	case oversizedField:
		size, _ := protowire.ConsumeVarint(value)
		return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
			"received message larger than max (%d vs. %d)", size, MaxRequestBytes(descriptorOf(v)))} // as gRPC words it
	case exceedsBudgetField:
		return errExceedsBudget
	case refusedField:
		if size, _ := protowire.ConsumeVarint(value); size > uint64(decodedLimit(descriptorOf(v))) {
			return errDecodedTooLarge
		}
		return ErrOverBudget
	case decodeErrorField:
	default:
		return nil
	}
	text, _ := protowire.ConsumeString(value)
	field, problem, _ := strings.Cut(text, "\x00")
	if field == "" {
		return &graph.Error{Kind: graph.Invalid, Message: "the request is not a valid protobuf message: it " + problem}
	}
	return graph.Invalidf(field, "%s", problem)
}

func descriptorOf(message any) protoreflect.MessageDescriptor {
	return message.(protobuf.Message).ProtoReflect().Descriptor()
}

// maxDepth bounds the recursion into nested messages. Only JSON values nest deeper.
const maxDepth = 16

// findBadField returns the path of the first field that does not decode and what is wrong with it. Both are empty if it
// finds none.
func findBadField(b []byte, d protoreflect.MessageDescriptor, path string) (field, problem string) {
	const malformed = "is malformed"
	if strings.Count(path, ".") > maxDepth {
		return path, malformed
	}
	seen := map[protowire.Number]int{}
	for len(b) > 0 {
		number, wire, n := protowire.ConsumeTag(b)
		if n < 0 {
			return path, malformed
		}
		b = b[n:]
		f := d.Fields().ByNumber(number)
		fieldPath := path
		if f != nil {
			fieldPath = joinPath(path, f, d, seen[number])
			seen[number]++
		}
		n = protowire.ConsumeFieldValue(number, wire, b)
		if n < 0 {
			return fieldPath, "is truncated or malformed"
		}
		value := b[:n]
		b = b[n:]
		if f == nil || wire != protowire.BytesType {
			continue
		}
		body, _ := protowire.ConsumeBytes(value)
		switch {
		case f.Kind() == protoreflect.StringKind && !utf8.Valid(body):
			return fieldPath, "is not valid UTF-8"
		case f.Message() != nil:
			if field, problem := findBadField(body, f.Message(), fieldPath); problem != "" {
				return field, problem
			}
		}
	}
	return "", ""
}

// joinPath appends a field to a path, with the index nth if the field is a list. The key and value of a map entry are
// named by their map alone.
func joinPath(path string, f protoreflect.FieldDescriptor, d protoreflect.MessageDescriptor, nth int) string {
	name := string(f.Name())
	if f.IsList() {
		name += "[" + strconv.Itoa(nth) + "]"
	}
	switch {
	case d.IsMapEntry():
		return path
	case path == "":
		return name
	default:
		return path + "." + name
	}
}
