package transfer

// This file finds the sessions that the conversations of a file may continue.

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

const (
	maxIDKeys    = 16
	maxAnswerIDs = 16
	// maxContinued bounds each of three groups of sessions in a result: the chats with the id of the conversation, the
	// successors of its session, and the sessions with its calls.
	maxContinued = 100
)

// findConversations returns, for each conversation, the stored sessions that it may continue, and the times of its last
// erasure and deletion.
func (s *Service) findConversations(ctx context.Context, list []*pb.ImportConversation) (results []*pb.ImportConversationResult, err error) {
	if err := txn.AtMost("conversations", len(list), graph.MaxImportRecords); err != nil {
		return nil, err
	}
	for i, c := range list {
		if err := checkConversation(txn.At("conversations", i), c); err != nil {
			return nil, err
		}
	}
	err = txn.ViewDraft(ctx, s.Engine, func(d *txn.Draft) error {
		d.Txn.BeginImport()
		byID, err := sessionsByConversation(d.Snap, list)
		for _, c := range list {
			results = append(results, conversationResult(d, c, byID[c.Id]))
		}
		return err
	})
	return results, err
}

func checkConversation(field string, c *pb.ImportConversation) error {
	return cmp.Or(
		txn.AtMost(field+".id_keys", len(c.IdKeys), maxIDKeys),
		txn.AtMost(field+".answer_ids", len(c.AnswerIds), maxAnswerIDs),
		graph.CheckMetadata(field+".metadata", c.Metadata),
	)
}

// conversationResult returns the result for one conversation. sessionsWithID are the imported sessions that have its id
// in their metadata, oldest first.
func conversationResult(d *txn.Draft, c *pb.ImportConversation, sessionsWithID []importedSession) *pb.ImportConversationResult {
	result := &pb.ImportConversationResult{
		CallSessionIds: callSessions(d, c, sessionsWithID),
		SessionIds:     earlierChats(d, c, sessionsWithID),
	}
	if at := erased.ConversationAt(d, c); !at.IsZero() {
		result.ErasedAt = timestamppb.New(at)
	}
	result.DeletedAt = stored.Timestamp(deletedAt(d, c))
	result.KeyTaken = routing.ByKey(d, d.Digests().SessionKeys(c.SessionKey)) != nil || erased.HadOtherUser(d, c)
	if p := retention.Of(d.Policies(), c.Metadata); p.GetAutoDelete() {
		result.ExpiredBefore = timestamppb.New(d.Snap.Now.AddDate(0, 0, -int(p.Days)))
		result.ExpiresByMessage = p.PerCall || p.Level == retention.GDPR
	}
	return result
}

// earlierChats returns the ids of the sessions that releases before 0.11.0 may have made of a conversation: those with its id,
// newest first, and then the successors of its own session.
func earlierChats(d *txn.Draft, c *pb.ImportConversation, sessionsWithID []importedSession) (ids []string) {
	for _, s := range slices.Backward(sessionsWithID) {
		if s.isChat && len(ids) < maxContinued && s.mayBelongTo(d.Snap.Digester(), c.User) {
			ids = append(ids, s.id)
		}
	}
	limit := len(ids) + maxContinued
	for n, err := range stored.Lookup(d.Snap.Graph, recorded.SuccessorKey(c.SessionId)) {
		if !d.OK(err) || len(ids) == limit {
			break
		}
		if isImportedChat(n.Node) {
			ids = append(ids, n.Id)
		}
	}
	return ids
}

// callSessions returns the sorted ids of the sessions in which the answers of a conversation may be stored as calls. It
// finds them by the ids of the answers, by session key, and by metadata.
func callSessions(d *txn.Draft, c *pb.ImportConversation, sessionsWithID []importedSession) (ids []string) {
	add := func(id string) {
		if id == "" || len(ids) == maxContinued || slices.Contains(ids, id) {
			return
		}
		s, err := describeSession(d.Snap, d.Node(id))
		if d.OK(err) && s.mayBelongTo(d.Snap.Digester(), c.User) {
			ids = append(ids, id)
		}
	}
	for _, id := range c.AnswerIds {
		add(d.Newest(recorded.CallKey(id, 0)).GetSessionId())
	}
	for _, key := range d.Digests().SessionKeys(cmp.Or(c.Id, c.SessionKey)) {
		for n := range d.Lookup(key, maxContinued) {
			add(n.Id)
		}
	}
	// If the id of a conversation is a mere counter, or is taken, the importer adds a suffix to the session key.
	// The lookup by key misses such a session, but its metadata has the plain id.
	for _, s := range slices.Backward(sessionsWithID) {
		if !s.isChat {
			add(s.id)
		}
	}
	slices.Sort(ids)
	return ids
}

// isImportedChat reports whether a session was imported as nodes and edges, as releases before 0.11.0 did with chats. The
// recorder writes all other imported sessions, and gives each a key id.
func isImportedChat(n *pb.Node) bool {
	return n.GetSession().GetMetadata()[recorded.ImportFormatMetadata] != "" && n.GetRecording().GetKeyId() == nil
}

// An importedSession describes a session that a conversation may continue. userKey and user are the metadata entry that
// names its user, and are empty if there is none. user has the format of a value in [subject.Resolved].
type importedSession struct {
	id, userKey, user string
	isChat            bool
}

func describeSession(st *txn.Snapshot, n *pb.Node) (importedSession, error) {
	resolved, err := st.Digester().Resolve(st.Graph, n)
	key := subject.UserKeyIn(n.GetSession().GetMetadata())
	return importedSession{id: n.GetId(), userKey: key, user: resolved[key], isChat: isImportedChat(n)}, err
}

// mayBelongTo reports whether the session may belong to a user. It may if either user is unknown. A masked user is
// compared by its digest or, without a digest, by the text around the placeholders.
func (s importedSession) mayBelongTo(d subject.Digester, user string) bool {
	value, digest, _ := subject.Split(s.user)
	switch {
	case user == "", value == "", value == user:
		return true
	case digest != "":
		return digest == d.Digest(s.userKey, user)
	}
	return mask.Fits(value, user)
}

// sessionsByConversation returns the imported sessions with the ids of some conversations, oldest first.
func sessionsByConversation(st *txn.Snapshot, list []*pb.ImportConversation) (map[string][]importedSession, error) {
	digester := st.Digester()
	ids := map[string]string{} // by the digest of a metadata entry
	for _, c := range list {
		for _, key := range c.IdKeys {
			ids[digester.Digest(key, c.Id)] = c.Id
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	source, err := ownership.Open(st)
	if err != nil {
		return nil, err
	}
	byID := map[string][]importedSession{}
	for n, err := range source.SessionsWith(slices.Collect(maps.Keys(ids))) {
		if err != nil {
			return nil, err
		}
		if n.GetSession().GetMetadata()[recorded.ImportFormatMetadata] == "" {
			continue
		}
		digests, err := digester.Of(st.Graph, n)
		if err != nil {
			return nil, err
		}
		session, err := describeSession(st, n.Node)
		if err != nil {
			return nil, err
		}
		for _, digest := range digests {
			if id, wanted := ids[string(digest)]; wanted {
				byID[id] = append(byID[id], session)
			}
		}
	}
	return byID, nil
}
