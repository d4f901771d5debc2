package record

// This file keeps apart the users who share a trace.

import (
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// usersOf returns the users of a session, without making the plan depend on it.
func (p *planner) usersOf(sessionID string) subject.Users {
	n := p.Node(sessionID)
	if s := p.sessions[sessionID]; s != nil {
		return p.snap.Digester().Users(n.GetSession().GetMetadata(), slices.Collect(subject.Each(s.subjects)))
	}
	if p.users == nil {
		p.users = map[string]subject.Users{}
	}
	if p.users[sessionID] == nil {
		metadata, digests, err := subject.Entries(p.View, n)
		p.OK(err)
		p.users[sessionID] = p.snap.Digester().Users(metadata, digests)
	}
	return p.users[sessionID]
}

// UsersOfKey returns the users of the latest session with a session key.
func UsersOfKey(snap *txn.Snapshot, key string) (users subject.Users, err error) {
	p := newPlanner(nil, snap)
	if s := p.sessionByKey(p.SessionKeys(key)); s != nil {
		users = p.usersOf(s.ID)
	}
	return users, p.Err
}

func (p *planner) haveOtherUsers(a, b *session) bool { return p.usersOf(a.ID).Differ(p.usersOf(b.ID)) }

func (c *call) namesUser() bool {
	return slices.ContainsFunc(subject.UserKeys(), func(key string) bool { return c.SessionMetadata[key] != "" })
}

// namesOtherUser reports whether a session and a call each name a user, and not the same. Two users can have the same
// trace, or the same history, such as a greeting.
func (p *planner) namesOtherUser(sessionID string, c *call) bool {
	if !p.keepsTraces() || !c.namesUser() {
		return false
	}
	for _, key := range subject.UserKeys() {
		kept, sent := p.Node(sessionID).GetSession().GetMetadata()[key], c.SessionMetadata[key]
		if kept != "" && sent != "" && (kept == sent || p.hasNoDigests(sessionID)) {
			return kept != sent
		}
	}
	return p.usersOf(sessionID).Differ(p.snap.Digester().Users(c.SessionMetadata, nil))
}

// hasNoDigests reports whether a session of the plan stores all the metadata that it was sent.
func (p *planner) hasNoDigests(id string) bool {
	return p.sessions[id] != nil && len(p.sessions[id].subjects) <= 1
}

// newestToJoin returns the newest node with a key of a call's trace whose session the call may join, or nil. Among several
// users, a call without one says nothing about a session with one, and the reverse.
func (p *planner) newestToJoin(key []byte, c *call) *pb.Node {
	for n := range p.lookup(key, maxCandidates) {
		if p.namesOtherUser(n.SessionId, c) || recorded.HoldsSharedSpans(p.Node(n.SessionId)) {
			continue
		}
		if !c.SeveralUsers || n.Type != stored.ResponseType || c.namesUser() == (len(p.usersOf(n.SessionId)) > 0) {
			return n
		}
	}
	return nil
}

// isMisplaced reports whether a call joined another user's session by its trace, before its own user was known.
func (p *planner) isMisplaced(c *call) bool {
	if !c.SeveralUsers {
		return false
	}
	in := p.session(p.newest(spanKey(c, c.SpanID)).GetSessionId())
	return in != nil && !in.held && !in.foreign && !p.hasSessionKey(in, c) && p.namesOtherUser(in.ID, c)
}

// SeparateUsers moves the calls of some amendments out of other users' sessions. It then gives each span of some traces
// to the user whose calls it is above or beside, or to a session of its own if there are several.
// It returns the calls that name no user and remain in a user's session.
func SeparateUsers(t *txn.Txn, amendments []*Call, traceIDs []string) (unattributed []recorded.Member, _ error) {
	for _, c := range amendments {
		if !c.SeveralUsers {
			continue
		}
		moved, err := reassign(t, c)
		if err != nil {
			return nil, err
		}
		if moved && !slices.Contains(traceIDs, c.TraceID) {
			traceIDs = append(traceIDs, c.TraceID)
		}
	}
	for _, id := range traceIDs {
		var calls []recorded.Member
		for more := true; more; {
			_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
				p := newPlanner(t, snap)
				members, err := recorded.Trace{snap.Graph, id}.Members()
				p.OK(err)
				calls = p.unattributedCalls(members)
				more = p.separateSpans(id, members)
				return p.plan(), p.Err
			})
			if err != nil {
				return nil, err
			}
		}
		unattributed = append(unattributed, calls...)
	}
	return unattributed, nil
}

// unattributedCalls returns the calls in a user's session that have neither a user nor a key on any span up to the root.
func (p *planner) unattributedCalls(members []recorded.Member) (calls []recorded.Member) {
	unscopedParents := map[string]string{}
	for _, m := range members {
		if m.Type == stored.SpanType && !m.Scoped {
			unscopedParents[m.SpanID] = m.ParentSpanID
		}
	}
	mayHaveScope := func(spanID string) bool {
		for id := range recorded.Ancestry(unscopedParents, spanID) {
			if _, isUnscoped := unscopedParents[id]; !isUnscoped {
				return id != ""
			}
		}
		return true
	}
	for _, m := range members {
		if m.Type != stored.ResponseType || m.SpanID == "" || mayHaveScope(m.SpanID) || len(p.usersOf(m.SessionID)) == 0 {
			continue
		}
		if !slices.ContainsFunc(stored.Call(p.Node(m.ID)).GetReports(), func(r *pb.CallReport) bool { return r.User != nil }) {
			calls = append(calls, m)
		}
	}
	return calls
}

// reassign moves a misplaced call to a new session, amends it, and merges that session into its user's.
func reassign(t *txn.Txn, amendment *Call) (moved bool, err error) {
	var m Merge
	err = runPlan(t, func(p *planner) {
		m = Merge{}
		c := p.prepare(amendment)
		if !p.isMisplaced(c) {
			return
		}
		into := p.sessionByKey(c.sessionKeys)
		if c.keyless() {
			into = p.sessionOfTrace(c)
		}
		into, refusal := p.rollOver(into, c, p.session(p.newest(spanKey(c, c.SpanID)).GetSessionId()))
		if into != nil && refusal == nil {
			m.Into = into.ID
		}
		m.From = p.moveCall(c)
	})
	if err != nil || m.From == "" {
		return false, err
	}
	if _, err := Run(t, Batch{Calls: []*Call{amendment}}); err != nil {
		return true, err
	}
	return true, MergeSessions(t, m)
}

// separateSpans plans the moves of a trace's spans, and reports whether the plan filled up before the last.
func (p *planner) separateSpans(traceID string, members []recorded.Member) (more bool) {
	parties, all := map[string]string{}, subject.Users{}
	for _, m := range members {
		if _, known := parties[m.SessionID]; !known && !recorded.HoldsSharedSpans(p.Node(m.SessionID)) {
			users := p.usersOf(m.SessionID)
			parties[m.SessionID] = strings.Join(slices.Sorted(maps.Keys(users)), "")
			p.addStatedUsers(all, m.SessionID)
		}
	}
	owners := recorded.SpanOwners(members, func(sessionID string) string { return parties[sessionID] })
	if p.newest(recorded.SharedSpansKey(traceID)) != nil {
		p.sharedSession(traceID, all)
	}
	for _, m := range members {
		of := owners[m.SpanID]
		if m.Type != stored.SpanType || m.Scoped || len(of) == 0 || recorded.HoldsSharedSpans(p.Node(m.SessionID)) ||
			len(of) == 1 && parties[of[0]] == parties[m.SessionID] || len(of) > 1 && !m.HasContent {
			continue
		}
		if p.bytes >= planBytes || len(p.writes) >= planWrites {
			return true
		}
		if from := p.session(m.SessionID); from == nil || from.held {
			continue
		}
		p.current = p.session(of[0])
		if len(of) > 1 {
			p.current = p.sharedSession(traceID, all)
		}
		if p.current != nil {
			p.transferSpan(p.Node(m.ID), p.Node(m.ID))
		}
	}
	return false
}

// addStatedUsers adds the digests of a session's users, only under the keys with which they were sent.
func (p *planner) addStatedUsers(to subject.Users, sessionID string) {
	d := p.snap.Digester()
	metadata, digests, err := subject.Entries(p.View, p.Node(sessionID))
	p.OK(err)
	maps.Copy(to, d.Users(nil, slices.AppendSeq(digests, subject.Each(string(d.Changed(metadata, nil))))))
}

// sharedSession returns the session of a trace's shared spans. It has the subject digests of all their users, so that an
// erasure finds it even if it or the user's own session is archived or deleted.
func (p *planner) sharedSession(traceID string, users subject.Users) *session {
	p.current = p.session(p.newest(recorded.SharedSpansKey(traceID)).GetId())
	if p.current == nil || !p.current.active || p.current.held {
		if p.createSession(inTrace(traceID), nil) != nil { // a plugin refuses a session without a user
			return nil
		}
	}
	s := p.current
	if subjects := subject.WithUsers(s.subjects, slices.Sorted(maps.Keys(users))); subjects != s.subjects {
		n := p.edit(p.Node(s.ID))
		n.GetSession().Metadata = map[string]string{recorded.SharedTraceMetadata: traceID}
		addMissing(n.GetSession().Metadata, p.Node(s.ID).GetSession().Metadata)
		stored.AddKey(n, recorded.SharedSpansKey(traceID))
		s.subjects = subjects
		p.put(n, "").SubjectDigests = []byte(subjects)
	}
	return s
}

// inheritedSubjects returns the digests that a session passes on to its successor. The call's user replaces a masked
// user, as it replaces a visible one.
func (p *planner) inheritedSubjects(previous *session, c *call) string {
	subjects := previous.subjects
	metadata := p.Node(previous.ID).GetSession().GetMetadata()
	for _, key := range subject.UserKeys() {
		sent := c.SessionMetadata[key]
		digests := p.snap.Digester().Under(key, slices.Collect(subject.Each(subjects)))
		if sent != "" && !mask.In(sent) && mask.In(metadata[key]) && len(digests) > 0 {
			subjects = strings.Replace(subjects, digests[0], "", 1)
		}
	}
	return subjects
}
