package recorded

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// IsAnonymous reports whether the recorder made a session for calls that named no session key and no subject.
func IsAnonymous(snap *txn.Snapshot, session stored.Node) (bool, error) {
	state, _, err := snap.Graph.Session(session.Record.Position)
	if r := session.GetRecording(); r.GetKeyId() == nil || len(r.SessionKeys) > 0 || len(state.SubjectDigests) > 1 {
		return false, err
	}
	// Any entry may name a person: one that a plugin added cannot be distinguished from one that RecordCall sent.
	for key := range session.GetSession().GetMetadata() {
		isMark := key == stored.MemoryMetadata && stored.IsPrivate(session.GetSession())
		if key != PreviousSessionMetadata && !isMark {
			return false, err
		}
	}
	return true, err
}

// ThreadDay stands for the day of the session that holds the checkpoints.
const ThreadDay = ""

// DayKey finds the session of one day in a series.
func DayKey(series, day string) []byte { return stored.PlainKey("day", series, day) }

// HeadKey marks each session that had the latest day of its series when it was created.
func HeadKey(series string) []byte { return stored.PlainKey("head", series) }

// SeriesDays returns the sessions of the series that a session is in, earliest day first, or nil if it is in none.
func SeriesDays(v graph.View, session stored.Node) ([]graph.Position, error) {
	series := session.GetRecording().GetRollover().GetSeriesId()
	if series == "" { // it may predate the policy
		series = session.GetId()
		if next, err := stored.First(stored.Lookup(v, HeadKey(series))); next == nil || err != nil {
			return nil, err
		}
	}
	days := map[graph.Position]string{}
	add := func(n stored.Node) {
		r := n.GetRecording().GetRollover()
		predatesPolicy := r == nil && n.GetId() == series
		if predatesPolicy || r.GetSeriesId() == series && r.GetDay() != ThreadDay {
			days[n.Record.Position] = r.GetDay()
		}
	}
	for _, key := range append([][]byte{HeadKey(series)}, session.GetRecording().GetSessionKeys()...) {
		for n, err := range stored.Lookup(v, key) {
			if err != nil {
				return nil, err
			}
			add(n)
		}
	}
	oldest, err := stored.Decode(v.NodeByID(series))
	add(oldest)
	byDay := func(a, b graph.Position) int { return cmp.Or(cmp.Compare(days[a], days[b]), cmp.Compare(a, b)) }
	return slices.SortedFunc(maps.Keys(days), byDay), err
}

// ResentDigest returns the part of an entry's digest that identifies its message on the other days of a series.
func ResentDigest(e *pb.ContextEntry) []byte {
	digest := e.GetDigest()
	return digest[:min(len(digest), graph.LookupKeyBytes/2)]
}

// CopyKey is the lookup key of an answer that is known only from a resent history. It has the user of its session, and the
// digests of the message before it and of itself.
func CopyKey(user string, question, answer []byte) []byte {
	return stored.PlainKey("resent answer", user+string(KeptDigest(question))+string(KeptDigest(answer)))
}

// UserName returns the user of a session as it is stored, which may be masked, or "".
func UserName(session *pb.Node) string {
	metadata := session.GetSession().GetMetadata()
	return cmp.Or(metadata[UserMetadata], metadata["user"])
}

// Metadata that the recorder gives a session.
const (
	SessionKeyMetadata      = stored.SessionKeyMetadata
	PreviousSessionMetadata = "previous_session_id"
	// UserMetadata is the user that a trace names.
	UserMetadata = "user_id"
)

// SuccessorKey finds the session that continues a closed or archived one.
func SuccessorKey(id string) []byte { return stored.PlainKey("after", id) }

// ContinuedSession returns the id of the session from which the recorder continued a session, or "". A client can write the
// metadata entry too, so that alone is not enough.
func ContinuedSession(n *pb.Node) string {
	id := n.GetSession().GetMetadata()[PreviousSessionMetadata]
	series := n.GetRecording().GetRollover().GetSeriesId()
	isLaterDay := series != "" && series != n.Id
	if id != "" && (isLaterDay || stored.HasKey(n, SuccessorKey(id))) {
		return id
	}
	return ""
}

// ThreadKeys returns the lookup keys that mark the one session, of those with a session key, that has the checkpoints.
// They are on the session node, so an archived thread is not mistaken for an empty one.
func ThreadKeys(sessionKeys [][]byte) (keys [][]byte) {
	for _, key := range sessionKeys {
		keys = append(keys, stored.PlainKey("thread", string(key)))
	}
	return keys
}

// SharedTraceMetadata marks the session that holds the spans above several users of a trace. Its value is the trace id.
const SharedTraceMetadata = "shared_trace_id"

// HoldsSharedSpans reports whether the server made a session for the spans above several users.
func HoldsSharedSpans(session *pb.Node) bool {
	id := session.GetSession().GetMetadata()[SharedTraceMetadata]
	return id != "" && stored.HasKey(session, SharedSpansKey(id))
}

// SharedSpansKey finds the session of the spans above several users of a trace.
func SharedSpansKey(traceID string) []byte { return stored.PlainKey("shared spans", traceID) }
