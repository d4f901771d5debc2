package routing

// An imported chat has its file's id as its session key, and the file may be a data set or another program's export. If Bob's
// application then uses the key "chat-17", his call must not join a stranger's chat, even if it names no user: a later call or
// span may name him, and make him the owner. So it begins a new session with that key, unless it shows that it continues the
// chat. The chat's own file still continues the chat. The importer marks the chats to which this applies.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// OfKey returns the session with the key of a call that the call may be written to, or nil.
func OfKey(d *txn.Draft, c *request.Prepared) *txn.Session {
	newest := ByKey(d, c.SessionKeys)
	switch {
	case newest == nil:
		return nil
	case c.IsFromChat():
		return sessionOfChat(d, c, newest)
	case isUnclaimedChat(d, newest) && !namesOwner(d, c, newest) && !continuesChat(d, c, newest):
		return nil
	}
	return newest
}

// isUnclaimedChat reports whether a session has only an imported chat that may be a stranger's.
func isUnclaimedChat(d *txn.Draft, s *txn.Session) bool {
	return isExternal(d.Node(s.ID)) && hasOnlyChat(d, s)
}

func isExternal(session *pb.Node) bool {
	return session.GetSession().GetMetadata()[recorded.ImportExternalMetadata] != ""
}

// namesOwner reports whether a call names the user of a session.
func namesOwner(d *txn.Draft, c *request.Prepared, s *txn.Session) bool {
	if !c.NamesUser() || !d.HasNamedUser(s.ID) {
		return false
	}
	return c.UserInMetadata || !NamesOtherUser(d, s.ID, c) // a user in the metadata may be another name of the same one
}

// hasOnlyChat reports whether a session ends with the messages of an imported chat, and so no live call has continued it.
func hasOnlyChat(d *txn.Draft, s *txn.Session) bool {
	if s.Position == 0 {
		return false
	}
	view := recorded.RemnantsOf(d)
	answer, err := stored.First(stored.Walk(view, graph.Walk{Session: s.Position, Type: stored.ResponseType}))
	if !d.OK(err) || answer != nil {
		return recorded.IsFromChat(answer)
	}
	question, err := stored.First(stored.Walk(view, graph.Walk{Session: s.Position, Type: stored.PromptType}))
	return d.OK(err) && question != nil
}

// continuesChat reports whether a call follows an answer of a session, or has one of its exchanges. A reply alone shows
// nothing, because many chats have the same greeting.
func continuesChat(d *txn.Draft, c *request.Prepared, s *txn.Session) bool {
	if sessionOfPrevious(d, c) == s {
		return true
	}
	var digests [][]byte
	for _, turn := range c.Turns[max(0, len(c.Turns)-2*maxJoinReplies):] {
		digests = append(digests, turn.Digest)
	}
	if c.OutputDigest != nil {
		digests = append(digests, c.OutputDigest)
	}
	hadPrevious := false
	return slices.ContainsFunc(digests, func(digest []byte) bool {
		isStored := HasMessage(d, s, digest)
		isExchange := hadPrevious && isStored
		hadPrevious = isStored
		return isExchange
	})
}

// sessionOfPrevious returns the latest session of the conversation that has the previous call, or nil.
func sessionOfPrevious(d *txn.Draft, c *request.Prepared) *txn.Session {
	if c.PreviousCallID == "" {
		return nil
	}
	return latest(d, d.Session(d.Newest(recorded.CallKey(c.PreviousCallID, 0)).GetSessionId()))
}

// sessionOfChat returns the newest session with the key of an imported answer, unless live calls have begun that one beside the chat.
func sessionOfChat(d *txn.Draft, c *request.Prepared, newest *txn.Session) *txn.Session {
	isOfOtherUser := d.HasNamedUser(newest.ID) && (!c.NamesUser() || NamesOtherUser(d, newest.ID, c))
	mayBeOfApplication := c.SessionMetadata[recorded.ImportExternalMetadata] != "" && !isExternal(d.Node(newest.ID))
	if !isOfOtherUser && !mayBeOfApplication {
		return newest
	}
	previous := sessionOfPrevious(d, c)
	for n := range d.Lookup(c.SessionKeys[0], txn.MaxCandidates) {
		s := latest(d, d.Session(n.Id))
		mayHaveChat := previous == nil || previous == s
		if mayHaveChat && isExternal(n) && !Continues(d, newest, n.Id) {
			return s
		}
	}
	return newest
}
