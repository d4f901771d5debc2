package importer

// This file asks the server what it has of the conversations in a batch.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// maxIDKeys is the most IdKeys that the server accepts for a conversation.
const maxIDKeys = 16

// A storedConversation is what the server has that may belong to one conversation. Without a server it is empty.
type storedConversation struct {
	*pb.ImportConversationResult
	// chats are the sessions that releases before 0.11.0 imported as nodes and edges. calls are those of the recorder.
	chats, calls []*records.StoredSession
}

func (c storedConversation) hasSessions() bool { return len(c.chats)+len(c.calls) > 0 }

// lookUp returns what is stored of each chat of a batch, in order. s is nil without a server.
func lookUp(s *records.StoredGraph, batch []sourcedGraph) ([]storedConversation, error) {
	found := make([]storedConversation, len(batch))
	if s == nil || len(batch) == 0 {
		return found, nil
	}
	var list []*pb.ImportConversation
	var chatIDs []string
	for _, g := range batch {
		list = append(list, describeConversation(g.Graph))
		chatIDs = append(chatIDs, g.chat.Session.Id)
	}
	results, err := s.Conversations(list)
	if err != nil {
		return nil, err
	}
	sessions, err := loadSessions(s, chatIDs, results)
	if err != nil {
		return nil, err
	}
	for i, result := range results {
		found[i].ImportConversationResult = result
		for _, id := range slices.Compact(slices.Sorted(slices.Values(append(result.SessionIds, chatIDs[i])))) {
			if chat := sessions[id]; chat != nil && !slices.Contains(result.CallSessionIds, id) {
				found[i].chats = append(found[i].chats, chat)
			}
		}
		for _, id := range result.CallSessionIds {
			found[i].calls = append(found[i].calls, sessions[id])
		}
	}
	return found, nil
}

// loadSessions reads the sessions of some results, and those of some ids that exist.
func loadSessions(
	s *records.StoredGraph, ids []string, results []*pb.ImportConversationResult,
) (map[string]*records.StoredSession, error) {
	sessions, err := s.Sessions(ids)
	if err != nil {
		return nil, err
	}
	for _, result := range results {
		for _, id := range slices.Concat(result.SessionIds, result.CallSessionIds) {
			sessions[id] = cmp.Or(sessions[id], &records.StoredSession{ID: id})
		}
	}
	return sessions, s.Load(sessions)
}

func describeConversation(g Graph) *pb.ImportConversation {
	chat := g.chat
	c := &pb.ImportConversation{SessionId: chat.Session.Id, SessionKey: chat.Session.Id}
	if g.isLog() { // the server matches its calls, unless it was stored as a chat
		if g.events[0].Call.GetSessionKey() == "" && chat.ID != "" { // the id is that of its request
			c.SessionKey = chat.ID
		}
		return c
	}
	c.User = g.conversation.User()
	c.Metadata = chat.Session.Metadata
	if chat.ID == "" {
		c.AnswerIds = conversation.FirstAnswerIDs(chat)
		return c
	}
	c.Id = chat.ID
	c.IdKeys = idKeys(chat)
	c.SessionKey = preferredKey(chat)
	return c
}

// idKeys returns the metadata keys under which a stored session may have the id of a conversation.
func idKeys(chat *records.Chat) []string {
	keys := recorded.ConversationKeys()
	metadata := chat.Session.Metadata
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if metadata[key] == chat.ID && !strings.HasPrefix(key, "import_") && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys[:min(len(keys), maxIDKeys)]
}

// groupBy groups sessions by a name. The groups are in the order of their first sessions.
func groupBy(sessions []*records.StoredSession, name func(*records.StoredSession) string) (groups []storedMessages) {
	var names []string
	for _, s := range sessions {
		i := slices.Index(names, name(s))
		if i < 0 {
			i = len(names)
			names = append(names, name(s))
			groups = append(groups, storedMessages{name: name(s)})
		}
		groups[i].add(s)
	}
	return groups
}
