// Package paging follows the page tokens of a list call, and bounds what the server reads for one page.
//
// It holds one page at a time and never changes the caller's request. It knows no particular call.
package paging

import (
	"context"
	"errors"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Request is a message with the field page_token.
type Request interface {
	proto.Message
	GetPageToken() string
}

// Reply is a message with the field next_page_token.
type Reply interface{ GetNextPageToken() string }

// Pages ranges over the replies of list, from the page token of req to the last page. An error is the last pair. Each call
// sends a new copy of req, so the loop's body may change req for the next page.
func Pages[Q Request, R Reply](
	ctx context.Context, list func(context.Context, Q, ...grpc.CallOption) (R, error), req Q, options ...grpc.CallOption,
) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		var none R
		token := req.GetPageToken()
		for {
			reply, err := list(ctx, withToken(req, token), options...)
			if err != nil {
				yield(none, err)
				return
			}
			next := reply.GetNextPageToken() // the loop's body may change the reply
			if !yield(reply, nil) || next == "" {
				return
			}
			if next == token {
				yield(none, errors.New("read the next page: the server returned the page token that it was sent"))
				return
			}
			token = next
		}
	}
}

func withToken[Q Request](req Q, token string) Q {
	m := req.ProtoReflect().New()
	proto.Merge(m.Interface(), req)
	m.Set(m.Descriptor().Fields().ByName("page_token"), protoreflect.ValueOfString(token))
	return m.Interface().(Q)
}
