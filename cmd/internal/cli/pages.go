package cli

// This file reads one page of a list, or all.

import (
	"context"
	"slices"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A PagedRequest is the request of a list.
type PagedRequest interface {
	proto.Message
	GetPageToken() string
}

// A PagedReply is one page of a list.
type PagedReply interface {
	proto.Message
	GetNextPageToken() string
}

// A SearchedPage is a page that the server ends early if a filter has few matches.
type SearchedPage interface {
	PagedReply
	GetStoppedEarly() bool
	GetWarnings() []string
}

// AddAllFlag adds --all, for ReadList.
func AddAllFlag(f *pflag.FlagSet, all *bool) {
	f.BoolVar(all, "all", false, "list every match, by following the page tokens")
}

// ReadList returns one page of a list, or all pages merged, and prints the warnings.
func ReadList[Q PagedRequest, A SearchedPage](
	ctx context.Context, c *Call, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q, all bool,
) (page A, err error) {
	if all {
		page, err = AllPages(ctx, method, req)
	} else {
		page, err = method(ctx, req)
	}
	c.PrintWarnings(page.GetWarnings())
	if page.GetStoppedEarly() {
		c.PrintWarnings([]string{"the search stopped early, so more may match; add --all to search everything"})
	}
	return page, err
}

// AllPages returns the merged pages of a list, with each warning once.
func AllPages[Q PagedRequest, A PagedReply](
	ctx context.Context, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q,
) (all A, err error) {
	for page, err := range client.Pages(ctx, method, req) {
		switch {
		case err != nil:
			var none A
			return none, err
		case all.ProtoReflect().IsValid():
			proto.Merge(all, page)
		default:
			all = page
		}
	}
	merged := all.ProtoReflect()
	fields := merged.Descriptor().Fields()
	for _, name := range []protoreflect.Name{"next_page_token", "stopped_early"} {
		if field := fields.ByName(name); field != nil {
			merged.Clear(field)
		}
	}
	if warned, ok := any(all).(interface{ GetWarnings() []string }); ok {
		setDistinct(merged, fields.ByName("warnings"), warned.GetWarnings())
	}
	return all, nil
}

// setDistinct sets a repeated field to the first occurrence of each text.
func setDistinct(m protoreflect.Message, field protoreflect.FieldDescriptor, texts []string) {
	m.Clear(field)
	for i, text := range texts {
		if slices.Index(texts, text) == i {
			m.Mutable(field).List().Append(protoreflect.ValueOfString(text))
		}
	}
}
