package txn

// This file reads sessions as a draft leaves them.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A Session is a [Draft]'s view of a session.
type Session struct {
	Guard
	// Position is 0 for a session that the draft creates.
	Position     graph.Position
	Active, Held bool
	// HasCall is true if it is known to have a response.
	HasCall bool
	// Foreign is true if it was imported from another cluster, so that its stored digests are under another key.
	Foreign bool
	// Reindexed is true once the draft has new digests for a foreign session, and LacksText if a message had no text for one.
	Reindexed, LacksText bool
	// Subjects is graph.SessionRecord.SubjectDigests.
	Subjects string
}

// Rearrangeable reports whether members may be moved into or out of a session, which may be nil.
func (s *Session) Rearrangeable() bool {
	if s == nil {
		return false
	}
	return s.Active && !s.Held && !s.Foreign
}

// Session returns the session with an id, or nil. The plan then requires that it does not change.
func (d *Draft) Session(id string) *Session {
	if s := d.sessions[id]; s != nil || id == "" {
		return s
	}
	rec, found, err := d.View.NodeByID(id)
	n := d.Keep(d.Decode(rec, found, err))
	if n.GetSession() == nil {
		return nil
	}
	state, _, err := d.View.Session(rec.Position)
	d.OK(err)
	archive, err := d.View.Archive(rec.Position)
	d.OK(err)
	keyID := n.GetRecording().GetKeyId()
	s := &Session{
		Guard:    Guard{ID: id, Guarded: state.State != graph.SessionArchived, Updated: state.Updated},
		Position: rec.Position, Active: state.State == graph.SessionActive, Held: archive.GetHold() != nil,
		Foreign: keyID != nil && !slices.Equal(keyID, d.Digests().KeyID()), Subjects: state.SubjectDigests,
	}
	d.sessions[id] = s
	return s
}

// PutSession plans the node of a new or changed session, with its subject digests.
func (d *Draft) PutSession(s *Session, n *pb.Node) {
	d.sessions[s.ID] = s
	d.Put(n, "").SubjectDigests = []byte(s.Subjects)
}

// IsKeyed reports whether a session has a session key.
func (d *Draft) IsKeyed(id string) bool { return len(d.Node(id).GetRecording().GetSessionKeys()) > 0 }

// UsersOf returns the users of a session, without making the plan depend on it.
func (d *Draft) UsersOf(sessionID string) subject.Users {
	n := d.Node(sessionID)
	if s := d.sessions[sessionID]; s != nil {
		return d.Snap.Digester().Users(n.GetSession().GetMetadata(), slices.Collect(subject.Each(s.Subjects)))
	}
	if d.users == nil {
		d.users = map[string]subject.Users{}
	}
	if d.users[sessionID] == nil {
		metadata, digests, err := subject.Entries(d.View, n)
		d.OK(err)
		d.users[sessionID] = d.Snap.Digester().Users(metadata, digests)
	}
	return d.users[sessionID]
}

// HasKeyOwner reports whether the user of a session is only the owner of an API key.
func (d *Draft) HasKeyOwner(id string) bool {
	return subject.HasKeyOwner(d.Node(id).GetSession().GetMetadata())
}

// HasNamedUser reports whether a session has a user other than the owner of an API key.
func (d *Draft) HasNamedUser(id string) bool {
	hasUser := subject.HasUserKey(d.Node(id).GetSession().GetMetadata()) || len(d.UsersOf(id)) > 0
	return hasUser && !d.HasKeyOwner(id)
}

// HasNoDigests reports whether a session of the plan stores all the metadata that it was sent.
func (d *Draft) HasNoDigests(id string) bool {
	return d.sessions[id] != nil && len(d.sessions[id].Subjects) <= 1
}

// Members returns the nodes of a session of a type (0: all), oldest first, or false if there are more than most.
func (d *Draft) Members(s *Session, t pb.NodeType, most int) (nodes []*pb.Node, ok bool) {
	if count, err := d.View.CountNodes(s.Position, t); !d.OK(err) || count > int64(most) {
		return nil, false
	}
	for e, err := range d.View.Walk(graph.Walk{Session: s.Position, Type: t, OldestFirst: true}) {
		if !d.OK(err) {
			return nil, false
		}
		if e.Type != stored.ChunkType && e.Type != stored.SessionType {
			nodes = append(nodes, d.NodeAt(e.Position))
		}
	}
	return nodes, d.Err == nil
}
