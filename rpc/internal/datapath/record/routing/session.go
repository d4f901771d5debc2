package routing

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// Create plans a new session. If it continues a closed or archived session (previous), it inherits that session's key
// and metadata, so that retention and the erasure of a subject cover both.
func Create(d *txn.Draft, c *request.Prepared, previous *txn.Session) (*txn.Session, error) {
	if PerCallPolicy(d, previous, c.SessionMetadata) == nil {
		return CreateInSeries(d, c, previous, nil)
	}
	return CreateInSeries(d, c, previous, &pb.Rollover{Day: dayOfCall(d, c, nil)})
}

// CreateInSeries is Create with a given position in a series, which may be nil.
func CreateInSeries(d *txn.Draft, c *request.Prepared, previous *txn.Session, rollover *pb.Rollover) (*txn.Session, error) {
	id := txn.NewID()
	data := &pb.Session{Id: id, Metadata: map[string]string{}}
	n := &pb.Node{
		Id: id, Type: stored.SessionType, SessionId: id,
		NodeData:  &pb.Node_Session{Session: data},
		Recording: &pb.Recording{KeyId: d.Digests().KeyID()},
	}
	if c.SessionKey != "" {
		data.Metadata[recorded.SessionKeyMetadata] = c.SessionKey
	}
	s := &txn.Session{Guard: txn.Guard{ID: id}, Active: true}
	sent := metadataForSuccessor(d, previous, c)
	maps.Copy(data.Metadata, stored.PrivateMarkOf(sent))
	if isPrivate(d, previous) {
		data.Metadata = stored.WithPrivateMark(data.Metadata)
	}
	if previous != nil {
		data.Metadata[recorded.PreviousSessionMetadata] = previous.ID
		inherited, _ := EntriesToPassOn(d, previous, c.NamesUser())
		n.Recording.SessionKeys = d.Node(previous.ID).GetRecording().GetSessionKeys()
		n.Recording.Keys = [][]byte{recorded.SuccessorKey(previous.ID)}
		recorded.AddMissing(data.Metadata, sent)
		recorded.AddMissing(data.Metadata, inherited)
	}
	recorded.AddMissing(data.Metadata, sent)
	if err := screenSession(d, s, data); err != nil {
		return nil, err
	}
	// The inherited digests follow the session's own, because a filter uses the first digest of a key.
	if previous != nil {
		s.Subjects = subject.Join(s.Subjects, inheritedSubjects(d, previous, sent))
		if hasOnlyBodyUser(d, previous.ID, c) {
			s.Subjects = d.Snap.Digester().AddReplaced(s.Subjects, c.BodyUser)
		}
	}
	setSessionKeys(n, c)
	if rollover != nil {
		n.Recording.Rollover = rollover
		joinSeries(d, n, previous)
	}
	d.PutSession(s, n)
	if previous != nil && rollover == nil { // an edge would make the archival of one day wait for that of the next
		d.Link(id, previous.ID, pb.EdgeType_EDGE_TYPE_REFERENCES, map[string]string{"relation": "continues"})
	}
	if previous != nil {
		InheritPrivateMark(d, s, previous)
		InheritPrivateMark(d, previous, s)
	}
	return s, nil
}

func setSessionKeys(n *pb.Node, c *request.Prepared) {
	if c.SessionKey == "" {
		return
	}
	n.Recording.SessionKeys = c.SessionKeys
	if n.GetSession().Metadata[recorded.SessionKeyMetadata] != c.SessionKey {
		n.Recording.SessionKeys = c.SessionKeys[:1]
	}
}

// Annotate gives the session the call's metadata under the keys that it lacks. If no session has the call's key
// (keyIsFree), a session without a key takes it. The mark of a private chat reaches all sessions of the chat.
func Annotate(d *txn.Draft, session *txn.Session, notes *request.Notes, c *request.Prepared, keyIsFree bool) error {
	wasPrivate := isPrivate(d, session)
	if err := addMetadata(d, session, notes, c, keyIsFree); err != nil {
		return err
	}
	if wasPrivate || !stored.HasPrivateMark(c.SessionMetadata) {
		return nil
	}
	if isPrivate(d, session) { // addMetadata has set the mark, so markChat skips this session
		withholdDependents(d, session)
	}
	markChat(d, session, notes)
	return nil
}

func addMetadata(d *txn.Draft, session *txn.Session, notes *request.Notes, c *request.Prepared, keyIsFree bool) error {
	if c.NamesUser() {
		RemoveKeyOwner(d, session)
	}
	if err := replaceBodyUser(d, session, c); err != nil {
		return err
	}
	current := d.Node(session.ID)
	adopt := keyIsFree && c.SessionKey != "" && !d.IsKeyed(current.Id)
	missing := map[string]string{}
	present := map[string]string{}
	for key, value := range c.SessionMetadata {
		if _, has := current.GetSession().GetMetadata()[key]; has {
			present[key] = value
		} else {
			missing[key] = value
		}
	}
	subjects := session.Subjects
	withOthers := WithOtherSubjects(d, subjects, present, current.GetSession().GetMetadata())
	if !adopt && len(missing) == 0 && withOthers == subjects {
		return nil
	}
	n := d.Edit(current)
	if n == nil {
		notes.Warn(recorded.HeldReason,
			"the session is under a legal hold, so no filter or erasure finds it by the new metadata; send that again after the release")
		return nil
	}
	warnIfSecondUser(d, session, notes, present, current.GetSession().GetMetadata())
	added := &pb.Session{Id: n.Id, Metadata: map[string]string{}}
	if adopt {
		added.Metadata[recorded.SessionKeyMetadata] = c.SessionKey
	}
	recorded.AddMissing(added.Metadata, missing)
	session.Subjects = withOthers
	if len(added.Metadata) > 0 {
		if err := screenSession(d, session, added); err != nil {
			return err
		}
	}
	data := n.GetSession()
	before := len(data.Metadata)
	if before == 0 {
		data.Metadata = map[string]string{}
	}
	recorded.AddMissing(data.Metadata, added.Metadata)
	if adopt {
		setSessionKeys(n, c)
	}
	if adopt || len(data.Metadata) > before || session.Subjects != subjects {
		d.PutSession(session, n)
	}
	return nil
}

// AddSubjectsOf gives the session the subjects and the private mark of a session whose texts it copies.
func AddSubjectsOf(d *txn.Draft, session, from *txn.Session) {
	InheritPrivateMark(d, session, from)
	if from != nil && d.HasNamedUser(from.ID) {
		RemoveKeyOwner(d, session)
	}
	n := d.Edit(d.Node(session.ID))
	if n == nil || from == nil {
		return
	}
	metadata, subjects := CopiedEntries(d, from)
	data := n.GetSession()
	subjects = WithOtherSubjects(d, subject.Join(session.Subjects, subjects), metadata, data.Metadata)
	if subjects != session.Subjects {
		session.Subjects = subjects
		d.PutSession(session, n)
	}
}

// WithOtherSubjects adds to a session's subject digests the digests of the sent entries that its metadata lacks. A key
// keeps its first value, but the erasure of a second user of the session must find it too.
func WithOtherSubjects(d *txn.Draft, subjects string, sent, stored map[string]string) string {
	for key, value := range sent {
		if kept, has := stored[key]; !has || kept != value {
			return d.Snap.Digester().Add(subjects, sent, stored)
		}
	}
	return subjects
}

// screenSession passes new metadata of a session to the plugins. The erasure of a subject must still find the session
// by the entries that they mask, so the session keeps digests of those entries.
func screenSession(d *txn.Draft, of *txn.Session, s *pb.Session) error {
	sent := maps.Clone(s.Metadata)
	refusal, err := d.Txn.ScreenSession(s)
	if !d.OK(err) || refusal != nil {
		return cmp.Or(err, refusal)
	}
	of.Subjects = d.Snap.Digester().Add(of.Subjects, sent, s.Metadata)
	return nil
}

// CopiedEntries is [EntriesToPassOn] without the entries that identify a thread or the owner of an API key.
func CopiedEntries(d *txn.Draft, source *txn.Session) (metadata map[string]string, subjects string) {
	metadata, subjects = EntriesToPassOn(d, source, true)
	metadata = maps.Clone(metadata)
	delete(metadata, recorded.SessionKeyMetadata)
	delete(metadata, recorded.PreviousSessionMetadata)
	return metadata, subjects
}

// inheritedSubjects returns the digests that a session passes on to its successor. The call's user replaces a masked
// user, as it replaces a visible one. A successor with another user does not inherit the digests of replaced users.
func inheritedSubjects(d *txn.Draft, previous *txn.Session, ofCall map[string]string) string {
	named := &request.Prepared{Call: &request.Call{SessionMetadata: ofCall}}
	metadata, subjects := EntriesToPassOn(d, previous, named.NamesUser())
	for _, key := range subject.UserKeys() {
		sent := ofCall[key]
		digests := d.Snap.Digester().Under(key, slices.Collect(subject.Each(subjects)))
		replacesMasked := sent != "" && !mask.In(sent) && mask.In(metadata[key])
		if replacesMasked && len(digests) > 0 {
			subjects = strings.Replace(subjects, digests[0], "", 1)
		}
	}
	if ofCall[subject.BodyUserKey] != "" && NamesOtherUser(d, previous.ID, named) {
		return subject.WithoutReplaced(subjects)
	}
	return subjects
}

// warnIfSecondUser warns when the metadata of a call first names a user other than that of the session.
func warnIfSecondUser(d *txn.Draft, session *txn.Session, notes *request.Notes, sent, kept map[string]string) {
	for _, key := range subject.UserKeys() {
		if sent[key] == "" {
			continue
		}
		if WithOtherSubjects(d, session.Subjects, map[string]string{key: sent[key]}, kept) != session.Subjects {
			notes.Warn(recorded.SecondUserReason, "the session already has another "+key+", to whom filters and usage attribute all its calls")
		}
	}
}
