package client

import (
	"context"
	"strconv"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A cursor is the position of an event stream, from which another node can resume it.
type cursor struct {
	request proto.Message
	// after is the last event delivered, or else the newest event when the stream began. It is "" with known set if the feed
	// was empty.
	after string
	// known is true once after is valid. Until then, a stream of new events cannot resume on another node.
	known bool
}

// newCursor returns the cursor of a request for events, or nil for any other request.
func newCursor(request any) *cursor {
	switch r := request.(type) {
	case *pb.StreamEventsRequest:
		return &cursor{request: proto.CloneOf(r), after: r.GetAfterEventId(), known: r.GetAfterEventId() != "" || r.GetFromBeginning()}
	case *pb.SubscribeRequest:
		return &cursor{request: proto.CloneOf(r), after: r.GetAfterEventId(), known: r.GetAfterEventId() != "" || r.GetFromBeginning()}
	default:
		return nil
	}
}

// next returns the request that resumes the stream.
func (c *cursor) next() proto.Message {
	switch r := c.request.(type) {
	case *pb.StreamEventsRequest:
		r.AfterEventId = c.after
		r.FromBeginning = c.known && c.after == ""
	case *pb.SubscribeRequest:
		r.AfterEventId = c.after
		r.FromBeginning = c.known && c.after == ""
	}
	return c.request
}

// began reads the starting position of a stream of new events from its headers.
func (c *cursor) began(header metadata.MD) {
	if c.known {
		return
	}
	c.after, c.known = firstValue(header, headerLastEvent)
}

// deliver advances to an event, and returns false for a duplicate. Ids sort as text within a lineage, and a stream stays
// in one.
func (c *cursor) deliver(m any) bool {
	var e *pb.Event
	switch m := m.(type) {
	case *pb.Event:
		e = m
	case *pb.SessionEvent:
		e = m.GetEvent()
	}
	if e.GetId() <= c.after && e.GetId() != "" {
		return false
	}
	c.after = e.GetId()
	c.known = true
	return true
}

// revision returns the last event's revision, or 0. A node must reach it before it resumes the stream.
func (c *cursor) revision() uint64 {
	parts := strings.Split(c.after, "-")
	if len(parts) != 3 {
		return 0
	}
	r, err := strconv.ParseUint(parts[1], 16, 64)
	if err != nil {
		return 0
	}
	return r
}

// atLeast raises the revision that a request asks for.
func atLeast(ctx context.Context, revision uint64) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	if text, ok := firstValue(md, keyMinRevision); ok {
		if given, err := strconv.ParseUint(text, 10, 64); err != nil || given >= revision {
			return ctx
		}
	}
	if revision == 0 {
		return ctx
	}
	md = md.Copy()
	if md == nil {
		md = metadata.MD{}
	}
	md.Set(keyMinRevision, strconv.FormatUint(revision, 10))
	return metadata.NewOutgoingContext(ctx, md)
}
