package routing

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Named returns the latest session with the key or the id that a call names, or nil. An unknown id is an error.
func Named(d *txn.Draft, c *request.Prepared) (*txn.Session, error) {
	if c.SessionID == "" {
		return OfKey(d, c), nil
	}
	id := strings.ToLower(c.SessionID)
	s := latest(d, d.Session(id))
	if s == nil {
		return nil, stored.NotFound("session", "Session", id)
	}
	return s, nil
}

// SessionOfKey returns the id of the latest session with a session key.
func SessionOfKey(snap *txn.Snapshot, key string) (string, error) {
	v := &request.Validator{}
	d := snap.Draft()
	v.Text("session_key", key, recorded.MaxSessionKeyBytes)
	if s := ByKey(d, d.Digests().SessionKeys(key)); s != nil {
		return s.ID, d.Err
	}
	return "", cmp.Or[error](v.Err, d.Err, &graph.Error{Kind: graph.NotFound, Message: "no session has this session_key", ResourceType: "session"})
}

// MayShare reports whether a call may belong to the session with an id. own is the session that the call names, or nil.
// A call with a session id may belong only to own, or to a session that own continues. Any other call may belong to the
// session unless both have session keys and the keys differ.
func MayShare(d *txn.Draft, c *request.Prepared, own *txn.Session, id string) bool {
	if c.SessionID != "" {
		return latest(d, d.Session(id)) == own
	}
	return c.SessionKey == "" || !d.IsKeyed(id) || slices.ContainsFunc(c.SessionKeys, func(key []byte) bool { return stored.HasKey(d.Node(id), key) })
}

// Continues reports whether session carries on the conversation of the session with an id. It does if both are in one
// series, or if the chain of successors that starts at id leads to session.
func Continues(d *txn.Draft, session *txn.Session, id string) bool {
	if SeriesOf(d, id) == SeriesOf(d, session.ID) {
		return true
	}
	for seen := map[string]bool{}; id != "" && id != session.ID && !seen[id]; {
		seen[id] = true
		id = d.Newest(recorded.SuccessorKey(id)).GetId()
	}
	return id == session.ID
}

const (
	// joinWindow is how far apart in time two calls without a key may be, and still join by their history.
	joinWindow = 24 * time.Hour
	// maxJoinReplies bounds the search for the earlier call that a call extends. Only that many replies, counted from
	// the end of the input, are looked up.
	maxJoinReplies = 64
)

// ByKey returns the newest session with one of the lookup keys, or nil.
func ByKey(d *txn.Draft, keys [][]byte) *txn.Session {
	for _, key := range keys {
		if n := d.Newest(key); n != nil {
			return latest(d, d.Session(head(d, n, key).Id))
		}
	}
	return nil
}

// latest follows a closed or archived session to the last of the sessions that continue it.
func latest(d *txn.Draft, s *txn.Session) *txn.Session {
	for seen := map[*txn.Session]bool{}; s != nil && !s.Active && !seen[s]; {
		seen[s] = true
		if next := d.Session(d.Newest(recorded.SuccessorKey(s.ID)).GetId()); next != nil {
			s = next
		}
	}
	return s
}

// related returns the session that a new call belongs to by its ids or, if it has no key, by its history; or nil.
func related(d *txn.Draft, c *request.Prepared) *txn.Session {
	if c.SessionID != "" {
		return nil
	}
	var n *pb.Node
	if c.PreviousCallID != "" {
		n = d.Newest(recorded.CallKey(c.PreviousCallID, 0))
	}
	if n == nil && c.TraceID != "" && !c.IgnoreTrace {
		n = newestToJoin(d, recorded.TraceKey(c.TraceID), c)
	}
	if n != nil {
		return latest(d, d.Session(n.SessionId))
	}
	return relatedByHistory(d, c)
}

// relatedByHistory returns the session whose history a call without a key continues, or nil. The key of a span may still
// arrive with its parent, and may be a new one, as for a private chat. A call cannot leave a session that has a key, so a
// span with a parent joins none: its own session is merged once the key is known.
func relatedByHistory(d *txn.Draft, c *request.Prepared) *txn.Session {
	if !c.Keyless() {
		return nil
	}
	s := withSameHistory(d, c)
	mayHaveParent := c.ParentSpanID != "" || c.SpanID != "" && c.Start.IsZero() // a log record has no start, and names no parent
	if s != nil && mayHaveParent && d.IsKeyed(s.ID) {
		return nil
	}
	return s
}

func withSameHistory(d *txn.Draft, c *request.Prepared) *txn.Session {
	// A later call that arrived first has this call's input and output in its history.
	if c.OutputDigest != nil && len(c.Turns) > 0 {
		key := request.HistoryKey(d, c, request.ImpliedReply, len(c.Turns))
		if ids := recentSessions(d, key, c); len(ids) == 1 && !isAfterAll(d, c, key) {
			return latest(d, d.Session(ids[0]))
		}
	}
	for i, replies := len(c.Turns)-1, 0; i >= 0 && replies < maxJoinReplies; i-- {
		if !c.Turns[i].IsReply() {
			continue
		}
		replies++
		// If two sessions have the history up to this reply, the call could belong to either, and joins neither. An
		// earlier reply cannot decide between them, because its history is a prefix of the one that they share.
		if ids := recentSessions(d, request.HistoryKey(d, c, request.RecordedReply, i), c); len(ids) == 1 {
			return latest(d, d.Session(ids[0]))
		} else if len(ids) > 1 {
			break
		}
	}
	return nil
}

// isAfterAll reports whether a call is known to have begun after all responses under a lookup key. Their history then has
// another call with the same words, such as the greeting with which every chat begins.
func isAfterAll(d *txn.Draft, c *request.Prepared, key []byte) bool {
	began := stored.FirstTime(c.Start, c.End)
	for n := range d.Lookup(key, txn.MaxCandidates) {
		if !began.After(d.TimeOf(n)) {
			return false
		}
	}
	return true
}

// recentSessions returns the ids of the sessions that have a response under a lookup key. It skips responses that are
// further than joinWindow from the call, and the sessions of other users. It stops at two sessions, which is enough to
// show that the match is ambiguous.
func recentSessions(d *txn.Draft, key []byte, c *request.Prepared) (ids []string) {
	for n := range d.Lookup(key, txn.MaxCandidates) {
		isRecent := d.TimeOf(n).Sub(stored.FirstTime(c.Start, c.End, d.Snap.Now)).Abs() <= joinWindow
		if isRecent && !slices.Contains(ids, n.SessionId) && !NamesOtherUser(d, n.SessionId, c) {
			ids = append(ids, n.SessionId)
			if len(ids) == 2 {
				break
			}
		}
	}
	return ids
}

// Loose returns the session of a trace's spans if it has neither a key nor a call. Such a session exists when spans
// arrive before the calls of their trace.
func Loose(d *txn.Draft, c *request.Prepared) *txn.Session {
	if c.TraceID == "" {
		return nil
	}
	if s := sessionOfSpans(d, c); IsLoose(d, s) {
		return s
	}
	return nil
}

// IsLoose reports whether a session, which may be nil, is active and has neither a key nor a call. If it finds a stored
// response, it sets s.HasCall, so that later checks need not count again. A failed count sets s.HasCall too, and leaves
// its error in d.
func IsLoose(d *txn.Draft, s *txn.Session) bool {
	if s == nil || !s.Active {
		return false
	}
	if s.HasCall || d.IsKeyed(s.ID) {
		return false
	}
	if s.Position != 0 {
		responses, err := d.View.CountNodes(s.Position, stored.ResponseType)
		s.HasCall = !d.OK(err) || responses > 0
	}
	return !s.HasCall
}

// sessionOfSpans returns the session of the newest span in the call's trace, or else of the trace's newest file, or
// nil. It considers only sessions that the call may join.
func sessionOfSpans(d *txn.Draft, c *request.Prepared) *txn.Session {
	n := newestToJoin(d, recorded.TraceSpansKey(c.TraceID), c)
	if n == nil {
		n = newestToJoin(d, recorded.TraceMediaKey(c.TraceID), c)
	}
	return d.Session(n.GetSessionId())
}

// OfTrace returns the session of the newest response in the call's trace, or else the session of a span or a file of
// that trace, or nil. It considers only sessions that the call may join.
func OfTrace(d *txn.Draft, c *request.Prepared) *txn.Session {
	return cmp.Or(d.Session(newestToJoin(d, recorded.TraceKey(c.TraceID), c).GetSessionId()), sessionOfSpans(d, c))
}

// HasSessionKey reports whether a session, which may be nil, has the key of a call.
func HasSessionKey(d *txn.Draft, s *txn.Session, c *request.Prepared) bool {
	return s != nil && slices.ContainsFunc(c.SessionKeys, func(key []byte) bool { return stored.HasKey(d.Node(s.ID), key) })
}

// newestToJoin returns the newest node under a lookup key of the call's trace whose session the call may join, or nil.
// The call may not join a session of another user, or a session that holds the spans that several users share.
//
// If the trace has several users, a response counts only if both the call and the response's session name a user, or
// neither does. A call without a user could be from any of those users, so the trace alone must not put it in one
// session with the calls of a named user.
func newestToJoin(d *txn.Draft, key []byte, c *request.Prepared) *pb.Node {
	for n := range d.Lookup(key, txn.MaxCandidates) {
		if NamesOtherUser(d, n.SessionId, c) || recorded.HoldsSharedSpans(d.Node(n.SessionId)) {
			continue
		}
		if mayBeOtherUser(d, n.SessionId, c) {
			continue
		}
		if !c.SeveralUsers || n.Type != stored.ResponseType || c.NamesUser() == d.HasNamedUser(n.SessionId) {
			return n
		}
	}
	return nil
}
