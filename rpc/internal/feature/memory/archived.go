package memory

// Ada's imported chat has "I have asthma" and "Is running bad for my asthma?", and a live chat resends both as its history. The
// import is archived, and then the fact is deleted. The deletion cannot search the archive, and an imported answer has no key that
// leads to its copies. So the deletion also marks the turns so far of every chat that begins with a copy of her statement.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// carriedKey is the form of a statement's key that marks the sessions which begin with a copy of it.
func carriedKey(key []byte) []byte { return stored.PlainKey("carried", string(key)) }

// unsearchedKeys say that a deletion has met an archived import of some users. The sessions of others need not be read.
func unsearchedKeys(users subject.Users) (keys [][]byte) {
	for _, user := range slices.Sorted(maps.Keys(users)) {
		keys = append(keys, stored.PlainKey("unsearched chat", user))
	}
	if len(keys) == 0 {
		return [][]byte{stored.PlainKey("unsearched chat")}
	}
	return keys
}

// carriedKeysOf returns the keys that mark the chats which carry on an archived chat that stated a memory with some users.
func carriedKeysOf(n *pb.Node, users subject.Users, chat searchedChat) [][]byte {
	if chat.GetSession().GetMetadata()[recorded.ImportFormatMetadata] == "" {
		return nil
	}
	keys := unsearchedKeys(users)
	for _, key := range n.Recording.SourceDigests {
		keys = append(keys, carriedKey(key))
	}
	return keys
}

// readersOfArchived returns the sessions that recalled any turn of an archived session.
func (p *planner) readersOfArchived(session stored.Node) []string {
	ids, known := p.turns.reachedFrom[session.Id]
	if known {
		return ids
	}
	for _, kind := range []pb.NodeType{stored.PromptType, stored.ResponseType} {
		for n, err := range stored.Walk(p.turns.copies.View, graph.Walk{Session: session.Record.Position, Type: kind}) {
			if !p.OK(err) || !p.turns.spend(&p.turns.turnBytes, len(n.Record.Wire), maxRepeatBytes) {
				break
			}
			ids = append(ids, p.appendReaders(nil, n.Id)...)
		}
	}
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	p.turns.reachedFrom[session.Id] = ids
	return ids
}

// inheritedMarker returns the marker that marks a turn because its session carries on a marked chat, or nil.
func (r *rule) inheritedMarker(turn *pb.Node) *pb.Node {
	for _, marker := range r.carriedMarkers(turn.SessionId) {
		applies, err := appliesTo(r.st, marker, turn)
		if r.nodes.OK(err) && applies {
			return marker
		}
	}
	return nil
}

// carriedMarkers returns the markers that mark the whole of a chat which a session carries on.
func (r *rule) carriedMarkers(sessionID string) []*pb.Node {
	markers, known := r.carried[sessionID]
	if known {
		return markers
	}
	for _, key := range r.carriedKeys(sessionID) {
		for marker, err := range stored.Lookup(r.st.Graph, key) {
			if r.nodes.OK(err) {
				markers = append(markers, marker.Node)
			}
		}
	}
	r.carried[sessionID] = markers
	return markers
}

// carriedKeys returns the keys of the resent messages with which a session begins.
func (r *rule) carriedKeys(sessionID string) (keys [][]byte) {
	count, err := r.st.Graph.CountNodes(0, stored.ForgottenType)
	if !r.nodes.OK(err) || count == 0 {
		return nil
	}
	session, err := stored.Decode(r.st.Graph.NodeByID(sessionID))
	if !r.nodes.OK(err) || session.Node == nil {
		return nil
	}
	users, err := usersOf(r.st, session.Node)
	if !r.nodes.OK(err) || !slices.ContainsFunc(unsearchedKeys(users), r.hasMarker) {
		return nil
	}
	for _, prompt := range r.copies.LeadingCopies(sessionID, stored.PromptType) {
		keys = append(keys, carriedKey(textKey(prompt)))
	}
	return keys
}
