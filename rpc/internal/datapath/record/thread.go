package record

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Thread is the one session, of those with a session key, that has the checkpoints.
type Thread struct {
	// Guard has the id of the session, and is nil for a thread without one. Position is 0 until the session is stored.
	Guard    *txn.Guard
	Position graph.Position
	Held     bool
	// Session is the node of the session as the plan leaves it, or nil.
	Session *pb.Node
	// Plan has the conditions under which this is the session, and the writes that make it so.
	Plan *txn.Plan
	// MustMove means that a per-call policy applies, and that checkpoints would keep the session's calls from aging.
	MustMove bool
	// KeepDays is the period after which a per-call policy deletes, or 0. It is set only for the first write of a day.
	KeepDays int
	// subjects is graph.SessionRecord.SubjectDigests.
	subjects string
}

// FindThread returns the session of a thread, if it has one.
func FindThread(snap *txn.Snapshot, name string) (Thread, error) {
	p := newPlanner(nil, snap)
	return p.thread(p.openThread(name))
}

// RouteThread returns the session of the thread of a request, and plans to create it or to add to its metadata. It
// fails if the session's retention policy allows no checkpoints.
func RouteThread(t *txn.Txn, snap *txn.Snapshot, req *pb.PutCheckpointsRequest) (Thread, error) {
	p := newPlanner(t, snap)
	err := p.routeThread(req)
	if err == nil && p.Err == nil {
		err = cmp.Or(snap.RefuseUnscreened(p.Node(p.current.ID).GetSession(), "checkpoints"))
	}
	if err == nil && p.Err == nil && p.rollover(p.current.ID) != nil {
		err = p.annotateLatestDay(req)
	}
	return p.thread(err)
}

// annotateLatestDay gives the calls of a thread the metadata of its checkpoints, as if they shared a session.
func (p *planner) annotateLatestDay(req *pb.PutCheckpointsRequest) error {
	s := p.sessionByKey(p.SessionKeys(req.Thread))
	if s == nil || s == p.current || !s.active {
		return nil
	}
	defer p.enter(s)()
	return p.annotate(&call{Call: &Call{SessionMetadata: req.SessionMetadata}}, false)
}

// MoveThread returns the session of a thread and, if that must move, the session for its checkpoints. Both have the same
// plan, which creates the second unless an interrupted move has.
func MoveThread(t *txn.Txn, snap *txn.Snapshot, name string) (from, to Thread, err error) {
	p := newPlanner(t, snap)
	from, err = p.thread(p.openThread(name))
	if err != nil || !from.MustMove {
		return from, to, err
	}
	old := p.current
	p.current = p.session(p.newest(recorded.DayKey(p.seriesOf(old.ID), recorded.ThreadDay)).GetId())
	if p.current.rearrangeable() && p.rollover(p.current.ID).GetMovedFrom() == old.ID {
		p.addSubjectsOf(old)
	} else {
		c := &call{Call: &Call{SessionKey: name}, sessionKeys: p.SessionKeys(name)}
		err = p.putSession(c, old, &pb.Rollover{Day: recorded.ThreadDay, MovedFrom: old.ID})
	}
	to, err = p.thread(err)
	from.Plan = to.Plan
	return from, to, err
}

// HandOver returns the writes that make another session that of the thread, in the same generation.
func (t Thread) HandOver(to Thread) []*txn.Step {
	old := proto.CloneOf(t.Session)
	marks := recorded.ThreadKeys(old.Recording.SessionKeys)
	old.Recording.Keys = slices.DeleteFunc(old.Recording.Keys, func(key []byte) bool { return stored.ContainsKey(marks, key) })
	next := withDeletions(to.Session, deletions(old))
	for _, key := range recorded.ThreadKeys(next.Recording.SessionKeys) {
		stored.AddKey(next, key)
	}
	unmark := t.replaceSession(old)
	unmark.Continued = true
	return []*txn.Step{to.replaceSession(next), unmark}
}

func (t Thread) replaceSession(session *pb.Node) *txn.Step {
	write := txn.Replace(session)
	write.SubjectDigests = []byte(t.subjects) // a replacement sets them
	return &txn.Step{RecordWrite: write, Session: t.Guard}
}

func (p *planner) thread(err error) (Thread, error) {
	t := Thread{Plan: p.plan()}
	if s := p.current; s != nil {
		t.Guard, t.Position, t.Held = &s.Guard, s.position, s.held
		t.Session, t.subjects = p.Node(s.ID), s.subjects
		if policy := p.perCallPolicy(s, nil); policy != nil && !s.held {
			// The period of gdpr starts at a session's creation, and a move would restart it.
			t.MustMove = p.dayOfSession(s) != recorded.ThreadDay && policy.Level != retention.GDPR
			if policy.AutoDelete && s.Guarded && dateOf(time.Unix(0, s.Updated)) < dateOf(p.snap.Now) {
				t.KeepDays = int(policy.Days)
			}
		}
	}
	return t, cmp.Or(p.Err, err)
}

// CheckThreadRequest validates what [RouteThread] uses of a request.
func CheckThreadRequest(req *pb.PutCheckpointsRequest) error {
	if _, has := req.SessionMetadata[recorded.SessionKeyMetadata]; has {
		return graph.Invalidf("session_metadata", "must not have the key %s, which is the thread", recorded.SessionKeyMetadata)
	}
	v := &validator{}
	v.text("source_thread", req.SourceThread, recorded.MaxSessionKeyBytes)
	v.metadata("session_metadata", req.SessionMetadata)
	return cmp.Or(CheckThread(req.Thread), v.err, graph.CheckTime("continues_from", req.ContinuesFrom))
}

// AdoptThread gives an imported session whose session key is masked this cluster's lookup keys for its thread, unless a
// session has them already.
func AdoptThread(snap *txn.Snapshot, session *pb.Node, name string) error {
	p, r := newPlanner(nil, snap), session.Recording
	keyed := p.SessionKeys(name)[:1]
	if p.threadSession(name) == nil && !stored.HasKey(session, keyed[0]) && len(r.SessionKeys) < graph.MaxLookupKeys {
		r.SessionKeys = append(r.SessionKeys, keyed[0])
		stored.AddKey(session, recorded.ThreadKeys(keyed)[0])
	}
	return cmp.Or(CheckThread(name), p.Err)
}

// CheckThread validates the name of a thread.
func CheckThread(name string) error {
	if name == "" || len(name) > recorded.MaxSessionKeyBytes {
		return graph.Invalidf("thread", "is %d bytes, must be 1 to %d", len(name), recorded.MaxSessionKeyBytes)
	}
	return nil
}

// threadSession returns the session with the checkpoints of a thread, or nil.
func (p *planner) threadSession(name string) *session {
	for _, key := range recorded.ThreadKeys(p.SessionKeys(name)) {
		if n := p.newest(key); n != nil {
			return p.session(n.Id)
		}
	}
	return nil
}

// openThread makes the session of a thread the current one. That is nil for a thread without a session.
func (p *planner) openThread(name string) error {
	if err := CheckThread(name); err != nil {
		return err
	}
	p.current = p.threadSession(name)
	if s := p.current; s != nil && !s.Guarded {
		return &graph.Error{
			Kind: graph.Precondition, Reason: graph.ReasonSessionArchived, ResourceType: "session", ResourceName: s.ID,
			Message: fmt.Sprintf("the session of the thread is archived: `memory-graph archive restore %s` brings its checkpoints back", s.ID),
		}
	}
	return p.Err
}

// routeThread makes the session of a thread the current one. A new thread gets the session that a call with its name
// as the session key would or, under a per-call policy, one of its own.
func (p *planner) routeThread(req *pb.PutCheckpointsRequest) error {
	c := &call{Call: &Call{SessionKey: req.Thread, SessionMetadata: map[string]string{}}, sessionKeys: p.SessionKeys(req.Thread)}
	if req.ContinuesFrom != nil {
		if err := p.checkErasedKey(c.sessionKeys, req.ContinuesFrom.AsTime()); err != nil {
			return graph.Moved(err, "session_key", "thread")
		}
	}
	err := p.openThread(req.Thread)
	if err != nil {
		return err
	}
	isNew := p.current == nil
	maps.Copy(c.SessionMetadata, req.SessionMetadata)
	source := p.threadSession(req.SourceThread)
	if source != nil {
		addMissing(c.SessionMetadata, p.copiedMetadata(source))
	}
	if !isNew && source == nil {
		return p.annotate(c, false)
	}
	if isNew {
		p.current = p.sessionByKey(c.sessionKeys)
	}
	switch s := p.current; {
	case isNew && p.perCallPolicy(s, c.SessionMetadata) != nil:
		err = p.putSession(c, s, &pb.Rollover{Day: recorded.ThreadDay})
	case isNew && (s == nil || !s.active || s.held): // the node of a held session cannot be marked
		err = p.createSession(c, s)
	default:
		err = p.annotate(c, false)
	}
	if err == nil {
		p.markThread(source)
	}
	return err
}

// markThread gives the current session its thread keys, and the subject digests of the source of a copy: the erasure of
// a subject must find the copy too.
func (p *planner) markThread(source *session) {
	s := p.current
	n := p.edit(p.Node(s.ID))
	if n == nil {
		return
	}
	for _, key := range recorded.ThreadKeys(n.Recording.SessionKeys) {
		stored.AddKey(n, key)
	}
	if source != nil {
		s.subjects = p.withOtherSubjects(subject.Join(s.subjects, source.subjects), p.copiedMetadata(source), n.GetSession().GetMetadata())
	}
	p.put(n, "").SubjectDigests = []byte(s.subjects)
}

// copiedMetadata returns the metadata of a thread without the entries that identify it.
func (p *planner) copiedMetadata(source *session) map[string]string {
	metadata := maps.Clone(p.Node(source.ID).GetSession().GetMetadata())
	delete(metadata, recorded.SessionKeyMetadata)
	delete(metadata, recorded.PreviousSessionMetadata)
	return metadata
}
