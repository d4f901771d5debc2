package checkpoint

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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A threadSession is the session that has a thread's checkpoints. Several sessions may share the thread's session key,
// but only one has the checkpoints.
type threadSession struct {
	// Guard has the id of the session, and is nil for a thread without a session. Position is 0 until the session is
	// stored.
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

// findThread returns the session of a thread, if it has one.
func findThread(snap *txn.Snapshot, name string) (threadSession, error) {
	d := snap.Draft()
	session, err := openSession(d, name)
	return describeThread(d, session, err)
}

// routeThread returns the session of the thread of a request, and plans to create it or to add to its metadata. It
// fails if the session's retention policy allows no checkpoints.
func routeThread(t *txn.Txn, snap *txn.Snapshot, req *pb.PutCheckpointsRequest) (threadSession, error) {
	d := txn.NewDraft(t, snap)
	session, err := chooseSession(d, req)
	if err != nil || d.Err != nil {
		return describeThread(d, session, err)
	}
	err = cmp.Or(snap.RefuseUnscreened(d.Node(session.ID).GetSession(), "checkpoints"))
	if err != nil || routing.RolloverOf(d, session.ID) == nil {
		return describeThread(d, session, err)
	}
	return describeThread(d, session, annotateLatestDay(d, session, req))
}

// annotateLatestDay gives the calls of a thread the metadata of its checkpoints, as if they shared a session.
func annotateLatestDay(d *txn.Draft, session *txn.Session, req *pb.PutCheckpointsRequest) error {
	s := routing.ByKey(d, d.Digests().SessionKeys(req.Thread))
	if s == nil || s == session || !s.Active {
		return nil
	}
	return routing.Annotate(d, s, &request.Notes{}, &request.Prepared{Call: &request.Call{SessionMetadata: req.SessionMetadata}}, false)
}

// moveThread returns the session of a thread and, if its checkpoints must move, the target session. Both share one
// plan, which creates the target unless an interrupted move has already created it.
func moveThread(t *txn.Txn, snap *txn.Snapshot, name string) (from, to threadSession, err error) {
	d := txn.NewDraft(t, snap)
	old, err := openSession(d, name)
	from, err = describeThread(d, old, err)
	if err != nil || !from.MustMove {
		return from, to, err
	}
	session := d.Session(d.Newest(recorded.DayKey(routing.SeriesOf(d, old.ID), recorded.ThreadDay)).GetId())
	if session.Rearrangeable() && routing.RolloverOf(d, session.ID).GetMovedFrom() == old.ID {
		routing.AddSubjectsOf(d, session, old)
	} else {
		c := &request.Prepared{Call: &request.Call{SessionKey: name}, SessionKeys: d.Digests().SessionKeys(name)}
		session, err = routing.CreateInSeries(d, c, old, &pb.Rollover{Day: recorded.ThreadDay, MovedFrom: old.ID})
	}
	to, err = describeThread(d, session, err)
	from.Plan = to.Plan
	return from, to, err
}

// handOver returns the writes that transfer the thread to another session, and keep its generation.
func (t threadSession) handOver(to threadSession) []*txn.Step {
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

func (t threadSession) replaceSession(session *pb.Node) *txn.Step {
	write := txn.Replace(session)
	write.SubjectDigests = []byte(t.subjects) // a replacement overwrites the digests, so repeat them
	return &txn.Step{RecordWrite: write, Session: t.Guard}
}

func describeThread(d *txn.Draft, s *txn.Session, err error) (threadSession, error) {
	t := threadSession{Plan: d.Plan()}
	if s != nil {
		t.Guard = &s.Guard
		t.Position = s.Position
		t.Held = s.Held
		t.Session = d.Node(s.ID)
		t.subjects = s.Subjects
		if policy := routing.PerCallPolicy(d, s, nil); policy != nil && !s.Held {
			// The period of gdpr starts at a session's creation, and a move would restart it.
			t.MustMove = routing.DayOfSession(d, s) != recorded.ThreadDay && policy.Level != retention.GDPR
			isFirstWriteToday := routing.DateOf(time.Unix(0, s.Updated)) < routing.DateOf(d.Snap.Now)
			if policy.AutoDelete && s.Guarded && isFirstWriteToday {
				t.KeepDays = int(policy.Days)
			}
		}
	}
	return t, cmp.Or(d.Err, err)
}

// checkThreadRequest validates what [routeThread] uses of a request.
func checkThreadRequest(req *pb.PutCheckpointsRequest) error {
	if _, hasKey := req.SessionMetadata[recorded.SessionKeyMetadata]; hasKey {
		return graph.Invalidf("session_metadata", "must not have the key %s, which is the thread", recorded.SessionKeyMetadata)
	}
	v := &request.Validator{}
	v.Text("source_thread", req.SourceThread, recorded.MaxSessionKeyBytes)
	v.Metadata("session_metadata", req.SessionMetadata)
	return cmp.Or(checkThread(req.Thread), v.Err, graph.CheckTime("continues_from", req.ContinuesFrom))
}

// AdoptThread gives an imported session whose session key is masked this cluster's lookup keys for its thread, unless a
// session has them already.
func AdoptThread(snap *txn.Snapshot, session *pb.Node, name string) error {
	d := snap.Draft()
	r := session.Recording
	keyed := d.Digests().SessionKeys(name)[:1]
	if sessionOfThread(d, name) == nil && !stored.HasKey(session, keyed[0]) && len(r.SessionKeys) < graph.MaxLookupKeys {
		r.SessionKeys = append(r.SessionKeys, keyed[0])
		stored.AddKey(session, recorded.ThreadKeys(keyed)[0])
	}
	return cmp.Or(checkThread(name), d.Err)
}

// checkThread validates the name of a thread.
func checkThread(name string) error {
	if name == "" || len(name) > recorded.MaxSessionKeyBytes {
		return graph.Invalidf("thread", "is %d bytes, must be 1 to %d", len(name), recorded.MaxSessionKeyBytes)
	}
	return nil
}

// sessionOfThread returns the session with the checkpoints of a thread, or nil.
func sessionOfThread(d *txn.Draft, name string) *txn.Session {
	for _, key := range recorded.ThreadKeys(d.Digests().SessionKeys(name)) {
		if n := d.Newest(key); n != nil {
			return d.Session(n.Id)
		}
	}
	return nil
}

// openSession returns the session of a thread, or nil. It also returns an error if the session is archived.
func openSession(d *txn.Draft, name string) (*txn.Session, error) {
	if err := checkThread(name); err != nil {
		return nil, err
	}
	s := sessionOfThread(d, name)
	if s != nil && !s.Guarded {
		return s, &graph.Error{
			Kind: graph.Precondition, Reason: graph.ReasonSessionArchived, ResourceType: "session", ResourceName: s.ID,
			Message: fmt.Sprintf("the session of the thread is archived: `memory-graph archive restore %s` brings its checkpoints back", s.ID),
		}
	}
	return s, d.Err
}

// chooseSession returns the session of a thread. A new thread gets the session that a call would get with the thread's
// name as its session key. Under a per-call policy it gets a session of its own.
func chooseSession(d *txn.Draft, req *pb.PutCheckpointsRequest) (*txn.Session, error) {
	c := &request.Prepared{
		Call:        &request.Call{SessionKey: req.Thread, SessionMetadata: map[string]string{}},
		SessionKeys: d.Digests().SessionKeys(req.Thread),
	}
	if req.ContinuesFrom != nil {
		if err := erased.CheckKey(d, c.SessionKeys, req.ContinuesFrom.AsTime()); err != nil {
			return nil, graph.Moved(err, "session_key", "thread")
		}
	}
	session, err := openSession(d, req.Thread)
	if err != nil {
		return session, err
	}
	isNew := session == nil
	maps.Copy(c.SessionMetadata, req.SessionMetadata)
	source := sessionOfThread(d, req.SourceThread)
	if source != nil {
		copied, _ := routing.CopiedEntries(d, source)
		maps.Copy(c.SessionMetadata, stored.PrivateMarkOf(copied))
		recorded.AddMissing(c.SessionMetadata, copied)
	}
	if !isNew && source == nil {
		return session, routing.Annotate(d, session, &request.Notes{}, c, false)
	}
	if isNew {
		session = routing.OfKey(d, c)
	}
	cannotBeMarked := session == nil || !session.Active || session.Held
	switch s := session; {
	case isNew && routing.PerCallPolicy(d, s, c.SessionMetadata) != nil:
		session, err = routing.CreateInSeries(d, c, s, &pb.Rollover{Day: recorded.ThreadDay})
	case isNew && cannotBeMarked:
		session, err = routing.Create(d, c, s)
	default:
		err = routing.Annotate(d, session, &request.Notes{}, c, false)
	}
	if err != nil {
		return session, err
	}
	markThread(d, session, source)
	return session, nil
}

// markThread gives the session its thread keys, and the subject digests of the source of a copy: the erasure of
// a subject must find the copy too.
func markThread(d *txn.Draft, s, source *txn.Session) {
	n := d.Edit(d.Node(s.ID))
	if n == nil {
		return
	}
	for _, key := range recorded.ThreadKeys(n.Recording.SessionKeys) {
		stored.AddKey(n, key)
	}
	if source != nil {
		copied, subjects := routing.CopiedEntries(d, source)
		s.Subjects = routing.WithOtherSubjects(d, subject.Join(s.Subjects, subjects), copied, n.GetSession().GetMetadata())
	}
	d.PutSession(s, n)
}
