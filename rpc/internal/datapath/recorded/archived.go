package recorded

// This file reads the remnants of archived sessions.

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// WithRemnants returns a view in which archived sessions have their members, without texts.
func WithRemnants(v graph.View) *remnants.View {
	if already, ok := v.(*remnants.View); ok {
		return already
	}
	return remnants.Over(v, ImpliedKeys)
}

// ArchivedDocumentKey returns the lookup key of the archived documents that have a name as their source or their id.
func ArchivedDocumentKey(name string) []byte { return stored.PlainKey("archived document", name) }

// ImpliedKeys implements [remnants.Keys]. Stored blocks are indexed by its results, so those must not change.
func ImpliedKeys(n *pb.Node) (keys [][]byte) {
	addIf := func(wanted bool, key []byte) {
		if wanted {
			keys = append(keys, key)
		}
	}
	r := n.Recording
	if c := r.Call; c != nil {
		addIf(c.SpanId != "", ChoiceKey(c.TraceId, c.SpanId, int(c.Choice)))
		addIf(c.CallId != "", CallKey(c.CallId, int(c.Choice)))
		addIf(c.TraceId != "", TraceKey(c.TraceId))
	}
	if r.SpanId != "" {
		keys = append(keys, ExecutionKey(r.TraceId, r.SpanId))
	}
	if s := r.Span; s != nil {
		keys = append(keys, SpanKey(s.TraceId, s.SpanId), TraceSpansKey(s.TraceId))
		addIf(len(s.Documents) > 0, retrievalsKey(s.TraceId))
		addIf(s.Attributes[ObservationPrefix+"type"] != "", ObservationKey(s.SpanId))
	}
	if d := r.Document; d != nil {
		addIf(d.Source != "", ArchivedDocumentKey(d.Source))
		addIf(d.Id != "" && d.Id != d.Source, ArchivedDocumentKey(d.Id))
	}
	if s := r.GetScore(); s != nil {
		keys = append(keys, ScoreKeys(s)...)
	}
	return keys
}

// ArchivedScore returns the archived score with an id, or nil.
func ArchivedScore(v *remnants.View, id string) (*pb.Node, error) {
	return stored.First(stored.At(v, v.LookupArchived(ScoreKey("id", id))))
}

// AwaitedRestore returns the archived session that has the id or the target of a waiting score, or "".
func AwaitedRestore(v *remnants.View, score *pb.Node) (sessionID string, err error) {
	if ScoreExpiry(score) == nil || !v.Any() {
		return "", nil
	}
	s := score.Recording.GetScore()
	for _, key := range [][]byte{ScoreKey("id", s.Id), CallKey(cmp.Or(s.CallId, s.ResponseId), 0), TraceKey(s.TraceId), TraceSpansKey(s.TraceId)} {
		if n, err := stored.First(stored.At(v, v.LookupArchived(key))); n != nil || err != nil {
			return n.GetSessionId(), err
		}
	}
	n, err := stored.Decode(v.NodeByID(cmp.Or(s.ResponseId, s.TraceId)))
	if !stored.IsArchived(n.Node) {
		return "", err
	}
	return n.SessionId, err
}

// RestoreHint says that a session is archived, and how to get its texts back.
func RestoreHint(sessionID string) string {
	return fmt.Sprintf("session %s is archived: `memory-graph archive restore %[1]s` brings back its texts", sessionID)
}

// maxHints bounds the sessions that the warnings of one reply name.
const maxHints = 10

// AddRestoreHint adds the hint for a session to the warnings of a reply, unless they have it.
func AddRestoreHint(warnings []string, sessionID string) []string {
	if hint := RestoreHint(sessionID); len(warnings) < maxHints && !slices.Contains(warnings, hint) {
		return append(warnings, hint)
	}
	return warnings
}

// ExplainMissing returns the error for an id that was not found. If the id is archived, the error names its session;
// otherwise it is missing itself. Its kind stays NotFound, which clients of earlier releases expect.
func ExplainMissing(v graph.View, missing *graph.Error) *graph.Error {
	archived := WithRemnants(v)
	if !archived.Any() {
		return missing
	}
	var n *pb.Node
	var err error
	switch id := missing.ResourceName; missing.ResourceType {
	case "score":
		n, err = stored.First(stored.Lookup(archived, ScoreKey("id", id)))
	case "node", "prompt", "response", "tool_invocation", "trace":
		n, err = FindNode(archived, id)
	}
	if err != nil || !stored.IsArchived(n) {
		return missing
	}
	explained := *missing
	explained.Reason = graph.ReasonSessionArchived
	explained.Message += "; its " + RestoreHint(n.SessionId)
	return &explained
}

// SpansWithRemnants is [SpansByStart] for a trace that may have archived spans. Those have no index by start, so such a trace
// is read whole.
func SpansWithRemnants(v *remnants.View, live *store.View, traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
	if n, err := stored.First(stored.At(v, v.LookupArchived(TraceSpansKey(traceID)))); n == nil && err == nil {
		return SpansByStart(live, traceID, after)
	}
	return stored.At(v, func(yield func(graph.Position, error) bool) {
		var places []graph.Place
		seen := map[string]bool{}
		for n, err := range (Trace{v, traceID}).Spans("") {
			if err != nil {
				yield(0, err)
				return
			}
			s := stored.Span(n.Node)
			place := graph.Place{Time: s.GetStartTime().AsTime().UnixNano(), Position: n.Record.Position}
			isOnPage := after == nil || txn.ComparePlaces(*after, place) < 0
			if s != nil && !seen[s.SpanId] && isOnPage {
				places = append(places, place)
			}
			seen[s.GetSpanId()] = true
		}
		slices.SortFunc(places, txn.ComparePlaces)
		for _, place := range places {
			if !yield(place.Position, nil) {
				return
			}
		}
	})
}

// An Annotator adds to the remnants of a node what a feature needs of its texts.
type Annotator func(whole stored.Node, kept *pb.Node) error

// UnscopedArchivedSession returns the session of a trace's archived call if that session lacks a key or a user that has
// now arrived, or else "".
func UnscopedArchivedSession(snap *txn.Snapshot, v *remnants.View, traceID string, hasKey, hasUser bool) (string, error) {
	if !hasKey && !hasUser || !v.Any() {
		return "", nil
	}
	n, err := stored.First(stored.At(v, v.LookupArchived(TraceKey(traceID))))
	if n == nil {
		return "", err
	}
	d := snap.Draft()
	lacksKey := hasKey && !d.IsKeyed(n.SessionId)
	if lacksKey || hasUser && !d.HasNamedUser(n.SessionId) {
		return n.SessionId, d.Err
	}
	return "", d.Err
}

// RemnantsOf is [WithRemnants] for the snapshot of a draft. All calls with one draft share the view's caches.
func RemnantsOf(d *txn.Draft) *remnants.View {
	v := WithRemnants(d.Remnants)
	d.Remnants = v
	return v
}
