package routing

// This file sets the mark of a private chat. Unlike other metadata, it replaces the value of its key, and always fits.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxMarkedSessions bounds the other sessions of a chat whose metadata gets a late mark, because each is a condition of the
// plan. The rest get markers.
const maxMarkedSessions = 400

// isPrivate reports whether a session, which may be nil, is private.
func isPrivate(d *txn.Draft, s *txn.Session) bool {
	return s != nil && stored.IsPrivate(d.Node(s.ID).GetSession())
}

// InheritPrivateMark makes a session private if the session whose texts it takes, which may be nil, is.
func InheritPrivateMark(d *txn.Draft, session, from *txn.Session) {
	if from == nil || isPrivate(d, session) {
		return
	}
	if isPrivate(d, from) || from.Position != 0 && hasMarker(d, from.ID) {
		markChat(d, session, &request.Notes{})
	}
}

// markChat marks a session and the other sessions of its chat.
func markChat(d *txn.Draft, session *txn.Session, notes *request.Notes) {
	markSession(d, session, notes)
	for i, id := range sessionsOfChat(d, session.ID) {
		if i < maxMarkedSessions {
			markSession(d, d.Session(id), notes)
		} else if !stored.IsPrivate(d.Node(id).GetSession()) {
			addMarker(d, id)
		}
	}
}

// sessionsOfChat returns the sessions that a session continues, and those that have its session key.
func sessionsOfChat(d *txn.Draft, id string) (ids []string) {
	seen := map[string]bool{id: true}
	add := func(other string) {
		if !seen[other] {
			seen[other] = true
			ids = append(ids, other)
		}
	}
	for _, key := range d.Node(id).GetRecording().GetSessionKeys() {
		for n, err := range stored.Lookup(d.View, key) {
			if !d.OK(err) {
				return ids
			}
			add(n.Id)
		}
	}
	followed := map[string]bool{} // metadata may form a cycle
	for n := d.Node(id); n.GetSession() != nil && !followed[n.Id]; n = d.Node(recorded.ContinuedSession(n)) {
		followed[n.Id] = true
		add(n.Id)
	}
	return ids
}

func hasMarker(d *txn.Draft, id string) bool {
	for range d.Planned("", stored.PrivateKey(id)) {
		return true
	}
	isStored, err := stored.IsPrivateChat(d.View, id, nil)
	return d.OK(err) && isStored
}

// addMarker marks a session by a record outside it, which is erased with the session.
func addMarker(d *txn.Draft, id string) {
	if !hasMarker(d, id) {
		putMarkers(d, id, append(dependentKeys(d, id), stored.PrivateKey(id)))
	}
}

// withholdDependents marks the answers that depend on a session which becomes private.
func withholdDependents(d *txn.Draft, s *txn.Session) {
	if s.Position != 0 {
		putMarkers(d, s.ID, dependentKeys(d, s.ID))
	}
}

// dependentKeys returns the keys that withhold the answers which other sessions have derived from a session so far.
func dependentKeys(d *txn.Draft, id string) [][]byte {
	keys, err := recorded.DependentKeys(d.Snap.Graph, d.Snap.Digester(), id)
	d.OK(err)
	return keys
}

func putMarkers(d *txn.Draft, sessionID string, keys [][]byte) {
	for part := range slices.Chunk(keys, graph.MaxForgottenKeys) {
		d.Put(&pb.Node{Id: txn.NewID(), Type: stored.ForgottenType, Recording: &pb.Recording{
			Kind:   &pb.Recording_Forgotten{Forgotten: &pb.Forgotten{Keys: part}},
			Origin: &pb.Origin{SessionIds: []string{sessionID}},
		}}, "")
	}
}

// markSession marks one session, which may be nil. An archived or held session cannot be changed, and gets a marker.
func markSession(d *txn.Draft, s *txn.Session, notes *request.Notes) {
	if s == nil || isPrivate(d, s) {
		return
	}
	isArchived := s.Position != 0 && !s.Guarded
	if s.Held || isArchived {
		addMarker(d, s.ID)
		return
	}
	withholdDependents(d, s)
	n := d.Edit(d.Node(s.ID))
	before := n.GetSession().Metadata
	metadata := stored.WithPrivateMark(before)
	for _, key := range evictionOrder(before) {
		if graph.CheckMetadata("", metadata) == nil {
			break
		}
		delete(metadata, key)
		s.Subjects = d.Snap.Digester().Add(s.Subjects, map[string]string{key: before[key]}, metadata) // an erasure still finds it
		notes.Warn(recorded.CutReason, "the session's metadata was full, so the mark of a private chat replaced another entry")
	}
	n.GetSession().Metadata = metadata
	d.PutSession(s, n)
}

// evictionOrder returns the keys that may make room for the mark: the largest entries first, and last those that the server reads.
func evictionOrder(metadata map[string]string) []string {
	read := append(subject.UserKeys(), subject.UserSourceKey, retention.MetadataKey,
		recorded.SessionKeyMetadata, recorded.PreviousSessionMetadata, recorded.SharedTraceMetadata)
	size := func(key string) int {
		if slices.Contains(read, key) || strings.HasPrefix(key, "import_") {
			return 0
		}
		return len(key) + len(metadata[key])
	}
	keys := slices.SortedFunc(maps.Keys(metadata), func(a, b string) int { return cmp.Or(size(b)-size(a), strings.Compare(a, b)) })
	return slices.DeleteFunc(keys, func(key string) bool { return key == stored.MemoryMetadata })
}
