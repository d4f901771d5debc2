package importer

// This file finds out from when on a conversation that was erased or deleted may be stored again.

import (
	"context"
	"encoding/hex"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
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
func (m *merger) removalOf(result *pb.ImportConversationResult) removal {
	erased, deleted := stored.TimeOrZero(result.GetErasedAt()), stored.TimeOrZero(result.GetDeletedAt())
	if m.follows && deleted.After(erased) {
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
	call := int32(-1)
	for _, e := range events {
		isRefused := e.Span != nil && spans[hex.EncodeToString(e.Span.SpanId)]
		if e.Call != nil || e.Answer != nil {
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
