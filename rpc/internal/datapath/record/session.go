package record

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// joinWindow is how far apart in time two calls without a key may be, and still join by their history.
	joinWindow = 24 * time.Hour
	// maxJoinReplies bounds the replies in an input, from its end, that are looked up to find the call that it extends.
	maxJoinReplies = 64
)

// A session is what a plan knows of one.
type session struct {
	txn.Guard
	// position is 0 for a session that the plan creates.
	position     graph.Position
	active, held bool
	// hasCall is true if it is known to have a response.
	hasCall bool
	// foreign: it was imported from another cluster, so its stored digests are under another key.
	foreign, reindexed bool
	// lacksText is true if reindex found a message that was masked or deleted.
	lacksText bool
	// subjects is graph.SessionRecord.SubjectDigests.
	subjects string
}

// session returns the session with an id, or nil. The plan then requires that it does not change.
func (p *planner) session(id string) *session {
	if s := p.sessions[id]; s != nil || id == "" {
		return s
	}
	rec, found, err := p.View.NodeByID(id)
	n := p.Keep(p.Decode(rec, found, err))
	if n.GetSession() == nil {
		return nil
	}
	state, _, err := p.View.Session(rec.Position)
	p.OK(err)
	archive, err := p.View.Archive(rec.Position)
	p.OK(err)
	keyID := n.GetRecording().GetKeyId()
	s := &session{
		Guard:    txn.Guard{ID: id, Guarded: state.State != graph.SessionArchived, Updated: state.Updated},
		position: rec.Position, active: state.State == graph.SessionActive, held: archive.GetHold() != nil,
		foreign: keyID != nil && !slices.Equal(keyID, p.KeyID()), subjects: state.SubjectDigests,
	}
	p.sessions[id] = s
	return s
}

func (p *planner) isKeyed(id string) bool { return len(p.Node(id).GetRecording().GetSessionKeys()) > 0 }

// sessionByKey returns the newest session with one of the lookup keys, or nil.
func (p *planner) sessionByKey(keys [][]byte) *session {
	for _, key := range keys {
		if n := p.newest(key); n != nil {
			return p.latest(p.session(p.head(n, key).Id))
		}
	}
	return nil
}

// latest follows a closed or archived session to the last of the sessions that continue it.
func (p *planner) latest(s *session) *session {
	for seen := map[*session]bool{}; s != nil && !s.active && !seen[s]; {
		seen[s] = true
		if next := p.session(p.newest(recorded.SuccessorKey(s.ID)).GetId()); next != nil {
			s = next
		}
	}
	return s
}

// route sets the current session for a call, and returns its response if the call is known. An error refuses the call
// before anything is planned.
func (p *planner) route(c *call) (known *pb.Node, err error) {
	if c.Aside {
		return p.routeAside(c)
	}
	if err := p.checkErasedCall(c); err != nil {
		return nil, err
	}
	own := p.sessionByKey(c.sessionKeys)
	if id := strings.ToLower(c.SessionID); id != "" {
		own = p.latest(p.session(id))
		if own == nil {
			return nil, &graph.Error{Kind: graph.NotFound, Message: "Session not found: " + id, ResourceType: "session", ResourceName: id}
		}
	}
	known = p.findReported(c, own)
	related := p.session(known.GetSessionId())
	if known == nil {
		related = p.related(c)
	}
	switch {
	case own != nil && strings.EqualFold(own.ID, c.SessionID): // the caller chose the session
	case known == nil && own == nil && (c.SessionKey == "" || related != nil && !p.isKeyed(related.ID)):
		related, err = p.rollOver(related, c, nil)
	case known == nil:
		own, err = p.rollOver(own, c, nil)
	case related != nil && related.active && !p.isKeyed(related.ID):
		own, err = p.rollOver(own, c, related)
	}
	switch {
	case p.Err != nil || err != nil:
		return nil, cmp.Or(p.Err, err)
	case known != nil, own == nil && related != nil && (c.SessionKey == "" || related.active && !p.isKeyed(related.ID)):
		p.current = related
	default:
		p.current = own
	}
	if own != nil && related != nil && related != own && related.active && own.active && !p.isKeyed(related.ID) && c.SessionID == "" &&
		!p.haveOtherUsers(related, own) {
		p.result.Merge = &Merge{From: related.ID, Into: own.ID}
	}
	// A span whose messages come in log records gets its session before it has a history to join by.
	if known != nil && c.SpanID != "" && related.active && !p.isKeyed(related.ID) {
		if other := p.relatedByHistory(c); other != nil && other != related && other.active && !p.haveOtherUsers(related, other) {
			if into, refusal := p.rollOver(other, c, related); refusal == nil && into != related {
				p.result.Merge = &Merge{From: related.ID, Into: into.ID}
			}
		}
	}
	if p.current == nil && !c.IgnoreTrace {
		p.current = p.looseSession(c)
	}
	if known == nil && (p.current == nil || !p.current.active) {
		return nil, p.createSession(c, p.current)
	}
	return known, p.annotate(c, own == nil || own == p.current && c.SessionID == "")
}

// related returns the session that a new call belongs to by its ids or, if it has no key, by its history; or nil.
func (p *planner) related(c *call) *session {
	if c.SessionID != "" {
		return nil
	}
	var n *pb.Node
	if c.PreviousCallID != "" {
		n = p.newest(recorded.CallKey(c.PreviousCallID, 0))
	}
	if n == nil && c.TraceID != "" && !c.IgnoreTrace {
		n = p.newestToJoin(recorded.TraceKey(c.TraceID), c)
	}
	if n != nil {
		return p.latest(p.session(n.SessionId))
	}
	return p.relatedByHistory(c)
}

func (p *planner) relatedByHistory(c *call) *session {
	if !c.keyless() {
		return nil
	}
	// A later call that arrived first has this call's input and output in its history.
	if c.outputDigest != nil && len(c.turns) > 0 {
		if ids := p.recentSessions(p.historyKey(c, impliedReply, len(c.turns)), c); len(ids) == 1 {
			return p.latest(p.session(ids[0]))
		}
	}
	for i, replies := len(c.turns)-1, 0; i >= 0 && replies < maxJoinReplies; i-- {
		if !c.turns[i].isReply() {
			continue
		}
		replies++
		if ids := p.recentSessions(p.historyKey(c, recordedReply, i), c); len(ids) == 1 {
			return p.latest(p.session(ids[0]))
		} else if len(ids) > 1 {
			break
		}
	}
	return nil
}

// recentSessions returns up to two sessions that have a response with a key within joinWindow of the call.
func (p *planner) recentSessions(key []byte, c *call) (ids []string) {
	for n := range p.lookup(key, maxCandidates) {
		isRecent := p.timeOf(n).Sub(stored.FirstTime(c.Start, c.End, p.snap.Now)).Abs() <= joinWindow
		if isRecent && !slices.Contains(ids, n.SessionId) && !p.namesOtherUser(n.SessionId, c) {
			ids = append(ids, n.SessionId)
			if len(ids) == 2 {
				break
			}
		}
	}
	return ids
}

// createSession plans a new session. One that continues a closed or archived session inherits its key and metadata, so
// that retention and the erasure of a subject cover both.
func (p *planner) createSession(c *call, previous *session) error {
	if p.perCallPolicy(previous, c.SessionMetadata) == nil {
		return p.putSession(c, previous, nil)
	}
	return p.putSession(c, previous, &pb.Rollover{Day: p.dayOfCall(c, nil)})
}

// putSession is createSession with a given place in a series, which may be nil.
func (p *planner) putSession(c *call, previous *session, rollover *pb.Rollover) error {
	id := txn.NewID()
	data := &pb.Session{Id: id, Metadata: map[string]string{}}
	n := &pb.Node{Id: id, Type: stored.SessionType, SessionId: id, NodeData: &pb.Node_Session{Session: data}, Recording: &pb.Recording{KeyId: p.KeyID()}}
	if c.SessionKey != "" {
		data.Metadata[recorded.SessionKeyMetadata] = c.SessionKey
	}
	s := &session{Guard: txn.Guard{ID: id}, active: true}
	if previous != nil {
		data.Metadata[recorded.PreviousSessionMetadata] = previous.ID
		old := p.Node(previous.ID)
		n.Recording.SessionKeys, n.Recording.Keys = old.GetRecording().GetSessionKeys(), [][]byte{recorded.SuccessorKey(previous.ID)}
		addMissing(data.Metadata, c.SessionMetadata)
		addMissing(data.Metadata, old.GetSession().GetMetadata())
	}
	addMissing(data.Metadata, c.SessionMetadata)
	if err := p.screenSession(s, data); err != nil {
		return err
	}
	if previous != nil { // after its own, because a filter goes by the first digest of a key
		s.subjects = subject.Join(s.subjects, p.inheritedSubjects(previous, c))
	}
	setSessionKeys(n, c)
	if rollover != nil {
		n.Recording.Rollover = rollover
		p.joinSeries(n, previous)
	}
	p.current, p.sessions[id] = s, s
	p.put(n, "").SubjectDigests = []byte(s.subjects)
	if previous != nil && rollover == nil { // an edge would make the archival of one day wait for that of the next
		p.link(id, previous.ID, pb.EdgeType_EDGE_TYPE_REFERENCES, map[string]string{"relation": "continues"})
	}
	return nil
}

func setSessionKeys(n *pb.Node, c *call) {
	if c.SessionKey == "" {
		return
	}
	n.Recording.SessionKeys = c.sessionKeys
	if n.GetSession().Metadata[recorded.SessionKeyMetadata] != c.SessionKey {
		n.Recording.SessionKeys = c.sessionKeys[:1]
	}
}

// annotate gives the current session the call's metadata under the keys that it lacks. If no session has the call's key
// (keyIsFree), a session without one takes it.
func (p *planner) annotate(c *call, keyIsFree bool) error {
	stored := p.Node(p.current.ID)
	adopt := keyIsFree && c.SessionKey != "" && !p.isKeyed(stored.Id)
	missing, present := map[string]string{}, map[string]string{}
	for key, value := range c.SessionMetadata {
		if _, has := stored.GetSession().GetMetadata()[key]; has {
			present[key] = value
		} else {
			missing[key] = value
		}
	}
	subjects := p.current.subjects
	withOthers := p.withOtherSubjects(subjects, present, stored.GetSession().GetMetadata())
	if !adopt && len(missing) == 0 && withOthers == subjects {
		return nil
	}
	n := p.edit(stored)
	if n == nil {
		p.warn(recorded.HeldReason, "the session is under a legal hold, so no filter or erasure finds it by the new metadata; send that again after the release")
		return nil
	}
	p.warnIfSecondUser(present, stored.GetSession().GetMetadata())
	added := &pb.Session{Id: n.Id, Metadata: map[string]string{}}
	if adopt {
		added.Metadata[recorded.SessionKeyMetadata] = c.SessionKey
	}
	addMissing(added.Metadata, missing)
	p.current.subjects = withOthers
	if len(added.Metadata) > 0 {
		if err := p.screenSession(p.current, added); err != nil {
			return err
		}
	}
	data := n.GetSession()
	before := len(data.Metadata)
	if before == 0 {
		data.Metadata = map[string]string{}
	}
	addMissing(data.Metadata, added.Metadata)
	if adopt {
		setSessionKeys(n, c)
	}
	if adopt || len(data.Metadata) > before || p.current.subjects != subjects {
		p.put(n, "").SubjectDigests = []byte(p.current.subjects)
	}
	return nil
}

// addSubjectsOf gives the current session the subjects of a session whose texts it copies.
func (p *planner) addSubjectsOf(from *session) {
	s, n := p.current, p.edit(p.Node(p.current.ID))
	if n == nil || from == nil {
		return
	}
	subjects := p.withOtherSubjects(subject.Join(s.subjects, from.subjects), p.copiedMetadata(from), n.GetSession().GetMetadata())
	if subjects != s.subjects {
		s.subjects = subjects
		p.put(n, "").SubjectDigests = []byte(subjects)
	}
}

// withOtherSubjects adds to a session's subject digests those of the sent entries that its metadata does not have. A key
// keeps its first value, but the erasure of a second user of the session must find it too.
func (p *planner) withOtherSubjects(subjects string, sent, stored map[string]string) string {
	for key, value := range sent {
		if kept, has := stored[key]; !has || kept != value {
			return p.snap.Digester().Add(subjects, sent, stored)
		}
	}
	return subjects
}

// screenSession passes new metadata of a session to the plugins. The erasure of a subject must still find the session
// by the entries that they mask, so it keeps digests of those.
func (p *planner) screenSession(of *session, s *pb.Session) error {
	sent := maps.Clone(s.Metadata)
	refusal, err := p.txn.ScreenSession(s)
	if !p.OK(err) || refusal != nil {
		return cmp.Or(err, refusal)
	}
	of.subjects = p.snap.Digester().Add(of.subjects, sent, s.Metadata)
	return nil
}

// addMissing copies the entries whose keys to lacks, as far as the limits of metadata allow.
func addMissing(to, from map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(from)) {
		if _, has := to[key]; !has {
			to[key] = from[key]
			if graph.CheckMetadata("", to) != nil {
				delete(to, key)
			}
		}
	}
}
