package malformed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
)

// method is one call of the contract.
type method struct {
	desc  protoreflect.MethodDescriptor
	path  string
	input protoreflect.MessageDescriptor
}

var methods = sync.OnceValue(func() []method {
	var all []method
	for _, m := range rawcall.Methods() {
		all = append(all, method{desc: m, path: rawcall.Path(m), input: m.Input()})
	}
	return all
})

func methodNamed(name string) method {
	return methods()[slices.IndexFunc(methods(), func(m method) bool { return m.name() == name })]
}

func (m method) name() string {
	return strings.TrimSuffix(string(m.desc.Parent().Name()), "Service") + "/" + string(m.desc.Name())
}

// follows tells the streams that say nothing until something happens.
func (m method) follows() bool {
	return m.name() == "MemoryGraph/StreamEvents" || m.name() == "MemoryGraph/SubscribeToSession"
}

// waits reports whether a request can ask the method to wait: for a revision, a CPU profile or new entries.
func (m method) waits() bool {
	return slices.Contains([]string{"Cluster/Digest", "Cluster/Debug", "Backup/Follow"}, m.name())
}

func (m method) streams() bool { return m.desc.IsStreamingClient() || m.desc.IsStreamingServer() }

// answer is what became of a message.
type answer struct {
	err error
	// header and trailer together.
	told metadata.MD
}

func (a answer) code() codes.Code { return status.Code(a.err) }

// answerWithin is how long a message may take when it sets no deadline itself.
const answerWithin = 5 * time.Minute

// send sends bytes as the messages of a call, and waits for what becomes of it. A stream of events that is accepted counts as
// answered with its headers.
func (m method) send(ctx context.Context, conn *grpc.ClientConn, bodies ...[]byte) answer {
	limit := answerWithin
	if m.waits() {
		limit = time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !m.streams() {
		var header, trailer metadata.MD
		err := m.invoke(ctx, conn, bodies[0], grpc.Header(&header), grpc.Trailer(&trailer))
		return answer{err, metadata.Join(header, trailer)}
	}
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := conn.NewStream(ctx, desc, m.path, grpc.ForceCodec(rawcall.Codec{}))
	if err != nil {
		return answer{err: err}
	}
	for _, body := range bodies {
		if stream.SendMsg(&body) != nil {
			break // it has ended; receiving says how
		}
	}
	_ = stream.CloseSend() // fails only when the stream has ended
	err = m.receive(stream)
	header, _ := stream.Header() // the error is that of the stream
	return answer{err, metadata.Join(header, stream.Trailer())}
}

func (m method) receive(stream grpc.ClientStream) error {
	if m.follows() {
		header, err := stream.Header()
		if err != nil || len(header.Get("memory-graph-last-event")) > 0 {
			return err
		}
	}
	for range maxReceived {
		err := stream.RecvMsg(new([]byte))
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil || m.follows():
			return err
		}
	}
	return nil
}

// maxReceived is after how many messages a stream is left alone: it has been accepted.
const maxReceived = 100

// invoke sends a canonical encoding as a message, which an interceptor can translate to HTTP, and any other as it is.
func (m method) invoke(ctx context.Context, conn *grpc.ClientConn, body []byte, o ...grpc.CallOption) error {
	request := newMessage(m.input)
	if proto.Unmarshal(body, request) == nil && bytes.Equal(encode(request), body) {
		return conn.Invoke(ctx, m.path, request, newMessage(m.desc.Output()), o...)
	}
	return conn.Invoke(ctx, m.path, &body, new([]byte), append(o, grpc.ForceCodec(rawcall.Codec{}))...)
}
