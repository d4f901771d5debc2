package record

// This file gives a conversation under a per-call retention policy one session for each day. Those sessions are a series.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxAnonymousDays bounds the earlier sessions that get a user who is named late.
const maxAnonymousDays = 400

func dateOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

func (p *planner) rollover(id string) *pb.Rollover { return p.Node(id).GetRecording().GetRollover() }

func (p *planner) seriesOf(id string) string { return cmp.Or(p.rollover(id).GetSeriesId(), id) }

// perCallPolicy returns the policy of a session with the metadata of a call, or nil if that is not per call. s may be nil.
func (p *planner) perCallPolicy(s *session, metadata map[string]string) *logpb.RetentionPolicy {
	if !p.hasPolicies {
		policies, err := p.snap.Policies()
		p.hasPolicies = p.OK(err)
		p.policies = policies
	}
	if s != nil {
		if own := p.Node(s.ID).GetSession().GetMetadata(); own[retention.MetadataKey] != "" {
			metadata = own
		}
	}
	if policy := retention.Of(p.policies, metadata); policy.GetPerCall() {
		return policy
	}
	return nil
}

// dayOfSession returns the day whose calls a session takes. One that predates the policy has that of its latest prompt.
func (p *planner) dayOfSession(s *session) string {
	if r := p.rollover(s.ID); r != nil {
		return r.Day
	}
	if s.position != 0 {
		for n, err := range stored.Walk(p.View, graph.Walk{Session: s.position, Type: stored.PromptType}) {
			if p.OK(err) {
				return dateOf(p.timeOf(n.Node))
			}
		}
	}
	return dateOf(p.timeOf(p.Node(s.ID)))
}

// dayOfCall returns the day of a call or a span. A trace that crosses midnight stays in one session, and so does a tool
// call of the session s, which may be nil, with its result.
func (p *planner) dayOfCall(c *call, s *session) string {
	at := stored.FirstTime(c.Start, c.End, p.snap.Now).UTC()
	isOfDay := func(s *session, offset int) bool {
		return s != nil && s.active && p.dayOfSession(s) == dateOf(at.AddDate(0, 0, offset))
	}
	if c.TraceID != "" && !c.IgnoreTrace {
		if begun := p.sessionOfTrace(c); isOfDay(begun, -1) || isOfDay(begun, 0) || isOfDay(begun, 1) {
			return p.dayOfSession(begun)
		}
	}
	if last := len(c.turns) - 1; last >= 0 && c.turns[last].Role == message.Tool && isOfDay(s, -1) {
		if reply := lastReply(c.turns); reply < 0 || p.hasMessage(s, c.turns[reply].digest) {
			return p.dayOfSession(s)
		}
	}
	return dateOf(at)
}

// hasMessage reports whether a session, which may be nil, has a message with a digest.
func (p *planner) hasMessage(s *session, digest []byte) bool {
	if s == nil {
		return false
	}
	defer p.enter(s)()
	return len(p.entries(digest[:graph.LookupKeyBytes/2], 1)) > 0
}

// enter makes a session the current one until leave is called.
func (p *planner) enter(s *session) (leave func()) {
	before := p.current
	p.current = s
	return func() { p.current = before }
}

// head returns the session with the latest day in the series of n, if that has the session key too, and otherwise n.
func (p *planner) head(n *pb.Node, key []byte) *pb.Node {
	if r := p.rollover(n.Id); r != nil {
		if head := cmp.Or(p.newest(recorded.HeadKey(r.SeriesId)), p.Node(r.SeriesId)); stored.HasKey(head, key) {
			return head
		}
	}
	return n
}

// rollOver returns the session that takes a call in place of s, and plans it if it is new. from is the session that has
// the call so far, or nil. A session under a legal hold keeps its calls, so that the hold covers them.
func (p *planner) rollOver(s *session, c *call, from *session) (*session, error) {
	if s == nil || s.held && s.active || p.perCallPolicy(s, c.SessionMetadata) == nil {
		return s, nil
	}
	day := p.dayOfCall(c, s)
	if from != nil {
		day = cmp.Or(p.dayOfSession(from), day)
	}
	takes := func(other *session) bool {
		return other != nil && other.active && p.dayOfSession(other) == day &&
			(c.SessionKey == "" || !p.isKeyed(other.ID) || p.hasSessionKey(other, c))
	}
	if takes(s) {
		return s, nil
	}
	series := p.seriesOf(s.ID)
	for _, id := range []string{p.newest(recorded.DayKey(series, day)).GetId(), series} {
		if other := p.session(id); takes(other) {
			return other, nil
		}
	}
	defer p.enter(s)()
	err := p.putSession(c, s, &pb.Rollover{Day: day})
	return p.current, err
}

// joinSeries gives a new session the series of the previous one, which may be nil, and its lookup keys there.
func (p *planner) joinSeries(n *pb.Node, previous *session) {
	r := n.Recording.Rollover
	r.SeriesId = n.Id
	if previous != nil {
		r.SeriesId = p.seriesOf(previous.ID)
		head := cmp.Or(p.session(p.newest(recorded.HeadKey(r.SeriesId)).GetId()), previous)
		if r.Day != recorded.ThreadDay && r.Day >= min(p.dayOfSession(head), dateOf(p.snap.Now)) {
			stored.AddKey(n, recorded.HeadKey(r.SeriesId))
		} else {
			n.Recording.Keys = nil // it is not the successor
		}
	}
	stored.AddKey(n, recorded.DayKey(r.SeriesId, r.Day))
}

func (p *planner) previousID(id string) string {
	return p.Node(id).GetSession().GetMetadata()[recorded.PreviousSessionMetadata]
}

// shareSubjects gives the subjects of a session to that of its checkpoints, and to the earlier days that name no user.
// An erasure then finds what it would find in a single session.
func (p *planner) shareSubjects(id string) {
	if p.rollover(id) == nil {
		return
	}
	share := func(with string) {
		if s := p.session(with); s != nil && s.Guarded && with != id {
			defer p.enter(s)()
			p.addSubjectsOf(p.session(id))
		}
	}
	for _, key := range recorded.ThreadKeys(p.Node(id).Recording.SessionKeys) {
		share(p.newest(key).GetId())
	}
	earlier := p.previousID(id)
	for range maxAnonymousDays {
		if p.Node(earlier) == nil || p.seriesOf(earlier) != p.seriesOf(id) || len(p.usersOf(id)) == 0 || len(p.usersOf(earlier)) > 0 {
			return
		}
		share(earlier)
		earlier = p.previousID(earlier)
	}
}

// isOfEarlierDay reports whether the reply at index i of an input is resent from another session of the series: no call
// of this day asked its question, and the conversation has moved on or the previous session has the reply.
func (p *planner) isOfEarlierDay(c *call, i int, t *thread) bool {
	if p.rollover(p.current.ID) == nil || t.promptID != "" && !p.Node(t.promptID).GetRecording().GetInferred() {
		return false
	}
	return slices.ContainsFunc(c.turns[i:], func(in *inputMessage) bool { return in.Role.IsPrompt() }) ||
		p.hasMessage(p.session(p.previousID(p.current.ID)), c.turns[i].digest)
}

// setToolsInferred decides whether usage leaves out the tool invocations of a response.
func (p *planner) setToolsInferred(response *pb.Node, inferred bool) {
	for _, id := range response.Recording.ToolInvocationIds {
		if p.Node(id).GetRecording().GetInferred() == inferred {
			continue
		}
		if n := p.edit(p.Node(id)); n != nil {
			n.Recording.Inferred = inferred
			p.put(n, "")
		}
	}
}
