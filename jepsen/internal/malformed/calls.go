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

// method is one method of the API.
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

// follows reports whether the method is a stream that stays silent until an event occurs.
func (m method) follows() bool {
	return m.name() == "MemoryGraph/StreamEvents" || m.name() == "MemoryGraph/SubscribeToSession"
}

// waits reports whether a request can ask the method to wait: for a revision, a CPU profile or new entries.
func (m method) waits() bool {
	return slices.Contains([]string{"Cluster/Digest", "Cluster/Debug", "Backup/Follow"}, m.name())
}

func (m method) streams() bool { return m.desc.IsStreamingClient() || m.desc.IsStreamingServer() }

// answer is the result of a call.
type answer struct {
	err error
	// replyMetadata has the header and the trailer together.
	replyMetadata metadata.MD
}

func (a answer) code() codes.Code { return status.Code(a.err) }

// answerTimeout is how long a message may take when it sets no deadline itself.
const answerTimeout = 5 * time.Minute

// send sends bytes as the messages of a call, and waits for the result. An accepted event stream counts as answered
// once its headers arrive.
func (m method) send(ctx context.Context, conn *grpc.ClientConn, bodies ...[]byte) answer {
	limit := answerTimeout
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
			break // the stream has ended; receiving returns its status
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

// maxReceived is the number of messages after which a stream counts as accepted, and is no longer read.
const maxReceived = 100

// invoke sends a canonical encoding as a message, which an interceptor can translate to HTTP, and any other as it is.
func (m method) invoke(ctx context.Context, conn *grpc.ClientConn, body []byte, o ...grpc.CallOption) error {
	request := newMessage(m.input)
	if proto.Unmarshal(body, request) == nil && bytes.Equal(encode(request), body) {
		return conn.Invoke(ctx, m.path, request, newMessage(m.desc.Output()), o...)
	}
	return conn.Invoke(ctx, m.path, &body, new([]byte), append(o, grpc.ForceCodec(rawcall.Codec{}))...)
}
