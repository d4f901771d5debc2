package routing

// This file gives a conversation under a per-call retention policy one session for each day. Those sessions are a series.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxAnonymousDays bounds the earlier sessions that get a user who is named late.
const maxAnonymousDays = 400

// DateOf returns the day of a time in UTC.
func DateOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// RolloverOf returns the position of a session in its series, or nil.
func RolloverOf(d *txn.Draft, id string) *pb.Rollover { return d.Node(id).GetRecording().GetRollover() }

// SeriesOf returns the id of a session's series, or the session's id if it is in no series.
func SeriesOf(d *txn.Draft, id string) string { return cmp.Or(RolloverOf(d, id).GetSeriesId(), id) }

// PerCallPolicy returns the retention policy of a session if it is a per-call policy, and otherwise nil. The call's
// metadata selects the policy if s is nil or names no policy.
func PerCallPolicy(d *txn.Draft, s *txn.Session, metadata map[string]string) *logpb.RetentionPolicy {
	if s != nil {
		if own := d.Node(s.ID).GetSession().GetMetadata(); own[retention.MetadataKey] != "" {
			metadata = own
		}
	}
	if policy := retention.Of(d.Policies(), metadata); policy.GetPerCall() {
		return policy
	}
	return nil
}

// DayOfSession returns the day whose calls a session accepts. For a session that predates the policy, this is the day of
// its latest prompt.
func DayOfSession(d *txn.Draft, s *txn.Session) string {
	if r := RolloverOf(d, s.ID); r != nil {
		return r.Day
	}
	if s.Position != 0 {
		for n, err := range stored.Walk(d.View, graph.Walk{Session: s.Position, Type: stored.PromptType}) {
			if d.OK(err) {
				return DateOf(d.TimeOf(n.Node))
			}
		}
	}
	return DateOf(d.TimeOf(d.Node(s.ID)))
}

// dayOfCall returns the day of a call or a span. A trace that crosses midnight stays in one session, and so does a tool
// call of the session s, which may be nil, with its result.
func dayOfCall(d *txn.Draft, c *request.Prepared, s *txn.Session) string {
	at := stored.FirstTime(c.Start, c.End, d.Snap.Now).UTC()
	isOfDay := func(s *txn.Session, offset int) bool {
		return s != nil && s.Active && DayOfSession(d, s) == DateOf(at.AddDate(0, 0, offset))
	}
	if c.TraceID != "" && !c.IgnoreTrace {
		if begun := OfTrace(d, c); isOfDay(begun, -1) || isOfDay(begun, 0) || isOfDay(begun, 1) {
			return DayOfSession(d, begun)
		}
	}
	if last := len(c.Turns) - 1; last >= 0 && c.Turns[last].Role == message.Tool && isOfDay(s, -1) {
		if reply := request.LastReply(c.Turns); reply < 0 || HasMessage(d, s, c.Turns[reply].Digest) {
			return DayOfSession(d, s)
		}
	}
	return DateOf(at)
}

// HasMessage reports whether a session, which may be nil, has a message with a digest.
func HasMessage(d *txn.Draft, s *txn.Session, digest []byte) bool {
	if s == nil {
		return false
	}
	return len(matching.TreeOf(d, s).Entries(digest[:graph.LookupKeyBytes/2], 1)) > 0
}

// head returns the session with the latest day in the series of n, if that session has the session key too, and
// otherwise n.
func head(d *txn.Draft, n *pb.Node, key []byte) *pb.Node {
	if r := RolloverOf(d, n.Id); r != nil {
		if head := cmp.Or(d.Newest(recorded.HeadKey(r.SeriesId)), d.Node(r.SeriesId)); stored.HasKey(head, key) {
			return head
		}
	}
	return n
}

// RollOver returns the session that takes a call in place of s, and plans it if it is new. from is the session that has
// the call so far, or nil. A session under a legal hold keeps its calls, so that the hold covers them.
func RollOver(d *txn.Draft, s *txn.Session, c *request.Prepared, from *txn.Session) (*txn.Session, error) {
	if s == nil {
		return nil, nil
	}
	if s.Held && s.Active {
		return s, nil
	}
	if PerCallPolicy(d, s, c.SessionMetadata) == nil {
		return s, nil
	}
	day := dayOfCall(d, c, s)
	if from != nil {
		day = cmp.Or(DayOfSession(d, from), day)
	}
	takes := func(other *txn.Session) bool {
		if other == nil || !other.Active || DayOfSession(d, other) != day {
			return false
		}
		return c.SessionKey == "" || !d.IsKeyed(other.ID) || HasSessionKey(d, other, c)
	}
	if takes(s) {
		return s, nil
	}
	series := SeriesOf(d, s.ID)
	for _, id := range []string{d.Newest(recorded.DayKey(series, day)).GetId(), series} {
		if other := d.Session(id); takes(other) {
			return other, nil
		}
	}
	return CreateInSeries(d, c, s, &pb.Rollover{Day: day})
}

// joinSeries gives a new session the series of the previous one, which may be nil, and its lookup keys there.
func joinSeries(d *txn.Draft, n *pb.Node, previous *txn.Session) {
	r := n.Recording.Rollover
	r.SeriesId = n.Id
	if previous != nil {
		r.SeriesId = SeriesOf(d, previous.ID)
		head := cmp.Or(d.Session(d.Newest(recorded.HeadKey(r.SeriesId)).GetId()), previous)
		if r.Day != recorded.ThreadDay && r.Day >= min(DayOfSession(d, head), DateOf(d.Snap.Now)) {
			stored.AddKey(n, recorded.HeadKey(r.SeriesId))
		} else {
			n.Recording.Keys = nil // it is not the successor
		}
	}
	stored.AddKey(n, recorded.DayKey(r.SeriesId, r.Day))
}

// PreviousID returns the id of the session that a session continues, or "".
func PreviousID(d *txn.Draft, id string) string {
	return d.Node(id).GetSession().GetMetadata()[recorded.PreviousSessionMetadata]
}

// ShareSubjects copies the subjects of a session to the session of its checkpoints, and to the sessions of earlier days
// that name no user. An erasure then finds the same records as in a single session.
func ShareSubjects(d *txn.Draft, id string) {
	if RolloverOf(d, id) == nil {
		return
	}
	share := func(with string) {
		if s := d.Session(with); s != nil && s.Guarded && with != id {
			AddSubjectsOf(d, s, d.Session(id))
		}
	}
	for _, key := range recorded.ThreadKeys(d.Node(id).Recording.SessionKeys) {
		share(d.Newest(key).GetId())
	}
	earlier := PreviousID(d, id)
	for range maxAnonymousDays {
		if d.Node(earlier) == nil || SeriesOf(d, earlier) != SeriesOf(d, id) {
			return
		}
		if !d.HasNamedUser(id) || d.HasNamedUser(earlier) {
			return
		}
		share(earlier)
		earlier = PreviousID(d, earlier)
	}
}
