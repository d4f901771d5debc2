package graphtest

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// A Stream is the server's side of a call. It never blocks, and drops headers.
type Stream[Request, Reply any] struct {
	grpc.ServerStream
	Ctx      context.Context
	Requests []*Request
	Replies  []*Reply
	// OnSend, if not nil, is called after each reply. Its error fails the send.
	OnSend func() error
}

// Context returns Ctx.
func (s *Stream[_, _]) Context() context.Context { return s.Ctx }

// SendHeader does nothing.
func (s *Stream[_, _]) SendHeader(metadata.MD) error { return nil }

// Recv returns a copy of the next request.
func (s *Stream[Request, _]) Recv() (*Request, error) {
	if len(s.Requests) == 0 {
		return nil, io.EOF
	}
	next := s.Requests[0]
	s.Requests = s.Requests[1:]
	return clone(next), nil
}

// Send keeps a copy of a reply.
func (s *Stream[_, Reply]) Send(reply *Reply) error {
	s.Replies = append(s.Replies, clone(reply))
	if s.OnSend == nil {
		return nil
	}
	return s.OnSend()
}

// SendMsg is Send for a shared reply.
func (s *Stream[_, Reply]) SendMsg(m any) error {
	return s.Send(any(m.(*admission.Shared).Message).(*Reply))
}

// SendAndClose is Send.
func (s *Stream[_, Reply]) SendAndClose(reply *Reply) error { return s.Send(reply) }

func clone[M any](m *M) *M { return any(proto.Clone(any(m).(proto.Message))).(*M) }

// Collect runs a streaming handler to its end, and returns its replies.
func Collect[Q, R any](ctx context.Context, handler func(*Q, grpc.ServerStreamingServer[R]) error, req *Q) ([]*R, error) {
	stream := &Stream[Q, R]{Ctx: ctx}
	err := handler(req, stream)
	return stream.Replies, err
}

// Refusal returns the refusal that err wraps, or an empty one.
func Refusal(err error) graph.Error {
	refusal := &graph.Error{}
	errors.As(err, &refusal)
	return *refusal
}

// Metadata returns the metadata of an error, or nil.
func Metadata(err error) map[string]string {
	extra := &txn.MetadataError{}
	errors.As(err, &extra)
	return extra.Metadata
}

// WantRefusal checks the kind of a refusal, its message unless that is empty, and the field of an invalid request.
func WantRefusal(t testing.TB, err error, kind graph.Kind, message, field string) {
	t.Helper()
	got := Refusal(err)
	wrongMessage := message != "" && got.Message != message
	wrongField := kind == graph.Invalid && got.Field != field
	if !errors.Is(err, kind) || wrongMessage || wrongField {
		t.Errorf("got %v (%v, field %q), want %q (%v, field %q)", err, got.Kind, got.Field, message, kind, field)
	}
}

// WantReason checks the kind of a refusal, its reason and a part of its message.
func WantReason(t testing.TB, err error, kind graph.Kind, reason, text string) {
	t.Helper()
	if got := Refusal(err); got.Kind != kind || got.Reason != reason || !strings.Contains(got.Message, text) {
		t.Errorf("got %v (%v, %s), want %v (%s) with %q", err, got.Kind, got.Reason, kind, reason, text)
	}
}

// WantProvenance checks the edges of a reply, each as its relation and the text of the node that it leads to.
func WantProvenance(t testing.TB, reply *pb.ProvenanceResponse, truncated bool, want ...string) {
	t.Helper()
	texts := map[string]string{}
	for _, n := range reply.Nodes {
		texts[n.Id] = n.Name + n.Text
		if n.Deleted {
			texts[n.Id] += "deleted " + n.Type.String()
		}
	}
	var got []string
	for _, e := range reply.Edges {
		far := e.ToNodeId
		if reply.Direction == "downstream" {
			far = e.FromNodeId
		}
		got = append(got, e.Relation+" "+texts[far])
	}
	if !slices.Equal(got, want) || reply.Truncated != truncated {
		t.Errorf("truncated is %v; edges:\n got %q\nwant %q", reply.Truncated, got, want)
	}
}

// WantSnippets compares the snippets of all hits, with their highlights in brackets.
func WantSnippets(t testing.TB, req *pb.SearchRequest, hits []*pb.SearchHit, want ...string) {
	t.Helper()
	var got []string
	for _, h := range hits {
		text := []rune(h.Snippet)
		for _, at := range slices.Backward(h.Highlights) {
			text = slices.Insert(slices.Insert(text, int(at.End), ']'), int(at.Start), '[')
		}
		got = append(got, string(text))
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v:\n got %q\nwant %q", req, got, want)
	}
}
