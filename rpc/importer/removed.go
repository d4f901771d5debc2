package importer

// This file keeps an import from bringing back what was erased, was deleted or has expired. Say Ada was erased on 3 May, and
// tonight's export still has her chat. Only its messages after the erasure are stored. An undated one counts as earlier.

import (
	"context"
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/traffic"
)

// WithErased returns a context whose writes come from a file. The server refuses those that bring back erased data,
// unless include is set.
func WithErased(ctx context.Context, include bool) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "memory-graph-refuse-erased", strconv.FormatBool(!include))
}

// A removal is the last erasure or deletion of a conversation. Its time is zero if there was none.
type removal struct {
	at   time.Time
	what string
}

// removalOf returns the removal that applies to an import. A deletion applies only while following, because importing a
// file once more is the way to replace its sessions.
func removalOf(result *pb.ImportConversationResult, follows bool) removal {
	erased, deleted := stored.TimeOrZero(result.GetErasedAt()), stored.TimeOrZero(result.GetDeletedAt())
	if follows && deleted.After(erased) {
		return removal{deleted, "its session was deleted"}
	}
	return removal{erased, "it or its user was erased"}
}

func isErased(w *pb.ImportWarning) bool { return w.Refused && w.Reason == traffic.ErasedReason }

// withoutErased returns the events that no warning of the server refuses as erased.
func withoutErased(events []records.Event, warnings []*pb.ImportWarning) (kept []records.Event) {
	calls, spans := map[int32]bool{}, map[string]bool{}
	for _, w := range warnings {
		switch {
		case !isErased(w):
		case w.Call != nil:
			calls[*w.Call] = true
		default:
			spans[w.SpanId] = true
		}
	}
	call := int32(-1) // a warning has the position among the calls, without the spans
	for _, e := range events {
		isRefused := e.Span != nil && spans[hex.EncodeToString(e.Span.SpanId)]
		if e.Call != nil {
			call++
			isRefused = calls[call]
		}
		if !isRefused {
			kept = append(kept, e)
		}
	}
	return kept
}

// covers reports whether a message with a date, which is zero if it has none, must be left out.
func (r removal) covers(date time.Time) bool { return date.Before(r.at) }

func (r removal) String() string { return r.what + " at " + r.at.Format(time.RFC3339) }

// hideInputs marks the messages of a chat that a removal covers, because a later answer would have them in its input. A
// system message has the date of the message after it, and a tool's result that of its call.
func (r removal) hideInputs(chat *records.Chat) {
	if r.at.IsZero() {
		return
	}
	isCovered := true
	for _, t := range slices.Backward(chat.Turns) {
		if t.Prompt != nil {
			isCovered = r.covers(stored.TimeOrZero(t.Time()))
		}
		t.Removed = isCovered
	}
	for _, t := range chat.Turns {
		endsChat := t.Prompt == nil && t.Removed
		if t.Parent != nil && (t.Role == message.Tool || endsChat) {
			t.Removed = t.Parent.Removed
		}
	}
}

// withoutRemoved returns the events that a removal does not cover, and reports the others.
func (r *chatRecorder) withoutRemoved(g sourcedGraph, events []records.Event, removed removal) []records.Event {
	all := len(events)
	events = slices.DeleteFunc(events, func(e records.Event) bool { return removed.covers(stored.TimeOrZero(e.Time)) })
	if n := all - len(events); n > 0 {
		p := g.problem("%s, and %s %s not dated after that", removed, plural.Count(n, "turn"), plural.Choose(n, "is", "are"))
		p.Kind = KindErased
		r.run.problem(p)
	}
	return events
}

// withoutExpired returns the events whose retention period has not ended, and reports the others. A period begins with the
// import, so a nightly import of a whole history would otherwise bring each expired chat back. Unless the policy expires single
// messages, one recent or undated message keeps the whole chat.
func (r *chatRecorder) withoutExpired(g sourcedGraph, events []records.Event, result *pb.ImportConversationResult) []records.Event {
	limit := stored.TimeOrZero(result.GetExpiredBefore())
	hasExpired := func(at *timestamppb.Timestamp) bool { return at != nil && at.AsTime().Before(limit) }
	isRecent := func(t *records.Turn) bool { return t.Prompt != nil && !hasExpired(t.Time()) }
	if !result.GetExpiresByMessage() && slices.ContainsFunc(g.chat.Turns, isRecent) {
		return events
	}
	all := len(events)
	events = slices.DeleteFunc(events, func(e records.Event) bool { return hasExpired(e.Time) })
	if n := all - len(events); n > 0 {
		p := g.problem("its retention policy deletes what was said before %s, and so %s %s not stored",
			limit.Format(time.DateOnly), plural.Count(n, "turn"), plural.Choose(n, "is", "are"))
		p.Kind = KindExpired
		r.run.problem(p)
	}
	return events
}
