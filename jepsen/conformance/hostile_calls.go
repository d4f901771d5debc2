package conformance

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
)

// method is one call of the contract, ready to be sent anything.
type method struct {
	name   string
	input  protoreflect.MessageDescriptor
	output protoreflect.MessageType
	desc   grpc.StreamDesc
}

// methods returns the calls of both services.
func methods(t *testing.T) []method {
	t.Helper()
	var all []method
	for _, m := range rawcall.Methods() {
		all = append(all, method{
			name:   rawcall.Path(m),
			input:  m.Input(),
			output: must(protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName()))(t),
			desc: grpc.StreamDesc{
				StreamName: string(m.Name()), ServerStreams: m.IsStreamingServer(), ClientStreams: m.IsStreamingClient(),
			},
		})
	}
	return all
}

// call sends one request, a message or raw bytes, and returns what became of it. A stream of events that is accepted counts as
// answered with OK, whatever it then says.
func (m method) call(ctx context.Context, conn *grpc.ClientConn, request any, reply func() any, opts ...grpc.CallOption) error {
	if !m.desc.ServerStreams && !m.desc.ClientStreams {
		return conn.Invoke(ctx, m.name, request, reply(), opts...)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &m.desc, m.name, opts...)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	return m.listen(stream, reply)
}

func (m method) listen(stream grpc.ClientStream, reply func() any) error {
	if m.name == streamEvents || m.name == subscribe {
		if header, err := stream.Header(); err == nil && len(header.Get(lastEventHeader)) > 0 {
			return nil
		}
	}
	for {
		err := stream.RecvMsg(reply())
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case !m.desc.ServerStreams:
			return nil
		}
	}
}

func (m method) send(ctx context.Context, conn *grpc.ClientConn, request proto.Message) error {
	return m.call(ctx, conn, request, func() any { return m.output.New().Interface() })
}

// sendRaw sends bytes in place of a message.
func (m method) sendRaw(ctx context.Context, conn *grpc.ClientConn, request []byte) error {
	return m.call(ctx, conn, &request, func() any { return new([]byte) }, grpc.ForceCodec(rawcall.Codec{}))
}
