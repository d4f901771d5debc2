package ownership

// A trace may span several sessions and users. A batch job calls a model for Ada and for Bob, and its root span has the input of
// both. Her call must go, his must stay, and the root must lose its content. This file follows a subject's sessions into their traces.

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A session is the search's state for one session. Its Node is nil if the session no longer exists.
type session struct {
	stored.Node
	id       string
	metadata map[string]string
	digests  []string
	users    subject.Users
	archive  *logpb.ArchiveState
	// result is the finding about a result whose task the session holds. hasNewCopies is true if the session has copies
	// that addCopies has not seen yet.
	result       Finding
	hasNewCopies bool
	// hasSeveralUsers is true if it names the subject and another user.
	hasSeveralUsers bool
	// hasStandIn is true if the stand-in of an erased result names one of its calls.
	hasStandIn bool
}

func (f *finder) session(id string) *session {
	if f.sessions[id] != nil {
		return f.sessions[id]
	}
	s := &session{Node: f.node(id), id: id}
	f.sessions[id] = s
	if s.GetSession() == nil {
		return s
	}
	var err error
	s.metadata, s.digests, err = subject.Entries(f.st.Graph, s.Node.Node)
	f.ok(err)
	s.users = f.st.Digester().Users(s.metadata, s.digests)
	s.archive, err = f.st.Graph.Archive(s.Record.Position)
	f.ok(err)
	return s
}

func (s *session) holdsSharedSpans() bool { return recorded.HoldsSharedSpans(s.Node.Node) }

// isOthers reports whether a session stays and has only other users.
func (f *finder) isOthers(id string) bool {
	users := slices.Collect(maps.Keys(f.session(id).users))
	return !f.erases(id) && len(users) > 0 && !slices.ContainsFunc(users, f.identifies)
}

// identifies reports whether a user's digest shows that a session is the subject's. If the subject is a user, the value of
// their other user key does not: it may be a display name that others have too.
func (f *finder) identifies(digest string) bool {
	return f.isNamed(nil, digest) || !f.isUser && f.own[digest]
}

const sharedSpansReason = "holds the spans above several users"

func (f *finder) addOwnSession(s *session) {
	if f.isLater(s.Record.Created) { // it was imported again, so only what was derived from it is erased
		s = &session{id: s.id}
	}
	resolved, err := f.st.Digester().Resolve(f.st.Graph, s.Node.Node)
	f.ok(err)
	several := slices.ContainsFunc(subject.UserKeys(), func(key string) bool {
		return f.st.Digester().HasSeveral(resolved, subject.WithUsers("", s.digests), key)
	})
	reason := "names the subject"
	switch {
	case s.holdsSharedSpans():
		reason = sharedSpansReason
	case f.IsIn == nil:
		reason = "was requested"
		f.addIdentity(s)
	case several:
		reason = "names the subject and another user, whose words cannot be separated"
	case f.isNamed(s.metadata, s.digests...):
		f.addIdentity(s)
	case len(s.users) == 0:
		reason = "names no user, in a conversation of the subject"
	}
	s.hasSeveralUsers = several && f.IsIn != nil
	f.addSession(s, reason, "")
}

// addIdentity notes that the users and the key of a session are the subject's.
func (f *finder) addIdentity(s *session) {
	for _, digest := range slices.Sorted(maps.Keys(s.users)) {
		if !f.own[digest] {
			f.LateMarks = append(f.LateMarks, recorded.UserMark(digest))
		}
		f.own[digest] = true
		f.hasUser = true
		f.isUser = f.isUser || f.isNamed(nil, digest)
	}
	for _, digest := range f.st.Digester().Dropped(s.metadata, nil) {
		f.own[string(digest)] = true
	}
	for _, digest := range s.digests {
		f.own[digest] = true
	}
	if s.Node.Node != nil {
		f.firstWrite = earlier(f.firstWrite, s.CreatedAt.AsTime())
	}
}

func earlier(known, t time.Time) time.Time {
	if known.IsZero() || t.Before(known) {
		return t
	}
	return known
}

func (f *finder) addSession(s *session, reason, sourceID string) {
	f.add(Finding{
		ID: s.id, Type: stored.SessionType, Action: Erase, Reason: reason, SourceID: sourceID,
		Shared: s.holdsSharedSpans(), HasSeveralUsers: s.hasSeveralUsers,
	})
	f.nodeMarks = append(f.nodeMarks, recorded.NodeMark(s.id))
	f.nodeMarks = append(f.nodeMarks, recorded.ConversationMarks(f.st.Digester(), s.metadata)...)
	if s.metadata[recorded.ImportFormatMetadata] != "" {
		resolved, err := f.st.Digester().Resolve(f.st.Graph, s.Node.Node)
		f.ok(err)
		f.nodeMarks = append(f.nodeMarks, recorded.NamedConversationMarks(f.st.Digester(), resolved)...)
	}
	f.nodeMarks = append(f.nodeMarks, recorded.KeyMarks(s.Node.Node)...)
	f.eachMember(s, func(n stored.Node) {
		if n.Type == stored.TemplateType {
			f.archivedTemplates = append(f.archivedTemplates, n.Id)
		}
		f.mark(n.Node, recorded.Marks(n.Node))
		id := stored.TraceID(n.Node)
		if id == "" {
			return
		}
		archived, queued := f.traces[id]
		if !queued && len(s.users) == 0 {
			f.nodeMarks = append(f.nodeMarks, recorded.UnnamedMark(id))
		}
		if stored.IsEvicted(s.archive) {
			archived = append(archived, recorded.MemberOf(n))
		}
		f.traces[id] = archived
	})
}

// addDerivedSession is addSession for a session that does not name the subject. If the session is under a legal hold, it
// is listed for review instead, because its hold must not block the erasure.
func (f *finder) addDerivedSession(s *session, reason, sourceID string) {
	if s.archive.GetHold() != nil {
		f.review(s, reason+", but is under a legal hold")
	} else if !f.erases(s.id) && !f.Kept[s.id] {
		f.addSession(s, reason, sourceID)
	}
}

func (f *finder) review(s *session, reason string) {
	f.add(Finding{ID: s.id, Type: stored.SessionType, Action: Review, Reason: reason})
}

// reviewShared is review for a session that is known to hold the words of others.
func (f *finder) reviewShared(s *session, reason string) {
	f.add(Finding{ID: s.id, Type: stored.SessionType, Action: Review, Reason: reason, Shared: true})
}

// addMember records a finding about a member of a session that may stay.
func (f *finder) addMember(found Finding) {
	switch s := f.session(found.SessionID); {
	case f.erases(s.id):
	case s.archive.GetHold() != nil:
		f.review(s, "holds words of the subject, but is under a legal hold")
		return
	case s.archive.GetArchiveId() != "":
		f.reviewShared(s, "its archive holds words of the subject and of others")
	}
	if f.node(found.ID).Node != nil {
		f.add(found)
	}
}

// mark adds the marks of an erased member.
func (f *finder) mark(n *pb.Node, marks [][]byte) {
	for _, mark := range marks {
		if !f.Marks[string(mark)] {
			f.Marks[string(mark)] = true
			f.CallMarks = append(f.CallMarks, mark)
		}
	}
	if n.Type == stored.ResponseType {
		f.Marks[string(recorded.CallMark(n.Id))] = true // a result may name a call by its response
		f.nodeMarks = append(f.nodeMarks, recorded.NodeMark(n.Id))
		f.reducedTraces[stored.TraceOrTurnID(n)] = true
	}
	if stored.TraceID(n) != "" {
		f.FirstTraced = earlier(f.FirstTraced, n.CreatedAt.AsTime())
	} else if id := n.GetResponse().GetPromptId(); id != "" {
		f.turnMarks = append(f.turnMarks, recorded.NodeMark(id))
	}
}

// eachMember visits at least the responses, tool invocations and spans of a session, in the graph or in its archive. It
// reports whether it could. A corrupt archive is not an error, because it must still be erased.
func (f *finder) eachMember(s *session, visit func(stored.Node)) (complete bool) {
	if stored.IsEvicted(s.archive) {
		complete = f.ReadArchive != nil && f.ReadArchive(s.archive, func(n *pb.Node) { visit(stored.Node{Node: n}) }) == nil
		f.Incomplete = f.Incomplete || !complete && f.ReadArchive != nil
		return complete
	}
	for n := range f.members(s, stored.ResponseType, stored.ToolType, stored.SpanType) {
		visit(n)
	}
	return true
}

func (f *finder) members(s *session, types ...pb.NodeType) iter.Seq[stored.Node] {
	return func(yield func(stored.Node) bool) {
		if s.GetSession() == nil {
			return
		}
		for _, t := range types {
			for n := range f.each(stored.Walk(f.st.Graph, graph.Walk{Session: s.Record.Position, Type: t})) {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// addMarkedTraces queues the traces that are known only by their marks.
func (f *finder) addMarkedTraces() {
	for mark := range f.Marks {
		for n := range f.each(stored.Lookup(f.st.Graph, []byte(mark))) {
			if id := recorded.MemberOf(n).TraceID; string(recorded.TraceMark(id)) == mark {
				f.traces[id] = nil
			}
			break
		}
	}
}

func (f *finder) traceMembers(id string) []recorded.Member {
	members, err := recorded.Trace{View: f.st.Graph, ID: id}.Members()
	f.ok(err)
	return members
}

func (f *finder) searchTraces() {
	for len(f.traces) > 0 {
		for _, id := range slices.Sorted(maps.Keys(f.traces)) {
			members := append(f.traceMembers(id), f.traces[id]...)
			f.addSessionsOfTrace(members)
			f.leftovers.note(id, members)
			if slices.ContainsFunc(members, func(m recorded.Member) bool { return f.isOthers(m.SessionID) }) {
				f.addSpans(members)
			}
			delete(f.traces, id)
		}
	}
}

// addSessionsOfTrace adds the session of a trace's shared spans, and the sessions that name neither a key nor a user
// because they wait for a parent span. If the trace also holds another conversation, the latter may belong to it, and are
// only listed for review.
func (f *finder) addSessionsOfTrace(members []recorded.Member) {
	var anonymous []*session
	seen := map[string]bool{}
	alone := true
	for _, m := range members {
		s := f.session(m.SessionID)
		if seen[s.id] || f.erases(s.id) {
			continue
		}
		seen[s.id] = true
		isAnonymous, err := recorded.IsAnonymous(f.st, s.Node)
		f.ok(err)
		switch {
		case s.holdsSharedSpans():
			f.addDerivedSession(s, sharedSpansReason, "")
		case isAnonymous && !f.InfersNoOwner:
			anonymous = append(anonymous, s)
		default:
			alone = false
		}
	}
	for _, s := range anonymous {
		if alone {
			f.addDerivedSession(s, "names no user, in a trace of the subject", "")
		} else {
			f.review(s, "names no user, in a trace of the subject and of others")
		}
	}
}

// addSpans decides about the spans of a trace that the subject shares with other users, wherever they are stored.
func (f *finder) addSpans(members []recorded.Member) {
	parties := map[string]string{}
	for _, m := range members {
		switch {
		case parties[m.SessionID] != "", f.session(m.SessionID).holdsSharedSpans():
		case f.erases(m.SessionID):
			parties[m.SessionID] = "subject"
		case f.isOthers(m.SessionID):
			parties[m.SessionID] = "others"
		}
	}
	owners := recorded.SpanOwners(members, func(id string) string { return parties[id] })
	hasOwnCalls := slices.Contains(slices.Collect(maps.Values(parties)), "subject")
	for _, m := range members {
		of := owners[m.SpanID]
		if m.Type != stored.SpanType || len(of) == 0 {
			continue
		}
		found := Finding{ID: m.ID, Type: m.Type, SessionID: m.SessionID, MoveTo: m.SessionID}
		other := slices.IndexFunc(of, f.isOthers)
		inErased := f.erases(m.SessionID)
		if inErased && other >= 0 {
			found.MoveTo = of[other]
		}
		switch {
		case len(of) > 1, inErased && !hasOwnCalls:
			found.Action = Clear
			found.Reason = "is above the subject and other users"
		case other >= 0 && inErased:
			found.Action = Keep
		case other < 0 && !inErased:
			f.addCopy(m)
			continue
		default:
			continue
		}
		f.addMember(found)
	}
}

// keepDocuments leaves out of the export the documents that only shared spans and those of others retrieved.
func (f *finder) keepDocuments() {
	spans := map[string]map[string]bool{}
	for _, found := range f.All {
		if found.MoveTo != "" && f.erases(found.SessionID) {
			insert(spans, found.SessionID, found.ID)
		}
	}
	for sessionID, ids := range spans {
		nodes, err := record.Exclusive(f.st, sessionID, ids)
		f.ok(err)
		for _, n := range nodes {
			if !ids[n.Id] {
				f.ByID[n.Id] = &Finding{ID: n.Id, Type: n.Type, Action: Keep}
			}
		}
	}
}

func insert(sets map[string]map[string]bool, key, element string) {
	if sets[key] == nil {
		sets[key] = map[string]bool{}
	}
	sets[key][element] = true
}
