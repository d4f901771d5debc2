package ownership

// This file decides about the histories that MemoryGraphSession stores for the OpenAI Agents SDK. Their items are
// memories without a source, which only their session key ties to a session.

import (
	"iter"
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A historyFinder adds the subject's histories to a search that has the subject's sessions.
type historyFinder struct{ *finder }

// A history says whose words the items with one session key may hold.
type history struct{ ofSubject, ofOthers bool }

// historyMark returns the mark of a history that is erased whole. It finds any number of items after their sessions are
// gone, whereas the marks of single records are limited.
func historyMark(key string) []byte {
	return stored.PlainKey("erased history", key)[:recorded.MarkBytes]
}

// searchHistories adds the histories of the subject. If one may also be another user's, it lists the items that name no
// user for review.
func (f historyFinder) searchHistories() {
	if f.IsIn == nil { // a history may span more than the requested session
		return
	}
	histories := f.subjectsHistories()
	if len(histories) == 0 {
		return
	}
	f.leftovers.historyKeys = slices.Sorted(maps.Keys(histories))
	for key, n := range f.historyItems() {
		h, found := histories[key]
		switch {
		case !found || f.isNamed(stored.Memory(n).Metadata, f.originals(n)...): // searchRecords adds the latter
		case !h.ofOthers:
			f.add(Finding{ID: n.Id, Type: n.Type, Action: Erase, Reason: "is in the history of a conversation of the subject"})
		case len(f.usersOfItem(n)) == 0:
			f.add(Finding{ID: n.Id, Type: n.Type, Action: Review, Reason: "names no user, in a history of the subject and of others"})
		}
	}
}

// subjectsHistories returns the subject's histories by the digest of their key, and marks those that nobody shares.
func (f historyFinder) subjectsHistories() map[string]history {
	histories := map[string]history{}
	for key, n := range f.historyItems() {
		users := f.usersOfItem(n)
		h := histories[key]
		// Once the sessions are gone, the items alone cannot show that nobody shared them.
		namesSubject := !f.InBackup && f.isNamed(nil, users...)
		h.ofSubject = h.ofSubject || namesSubject
		namesOther := len(users) > 0 && !slices.ContainsFunc(users, f.identifies)
		h.ofOthers = h.ofOthers || namesOther || f.Kept[n.Id]
		histories[key] = h
	}
	if len(histories) == 0 {
		return nil
	}
	ofSessions := f.historiesOfSessions()
	var marks [][]byte
	for _, key := range slices.Sorted(maps.Keys(histories)) {
		h, mark := histories[key], historyMark(key)
		switch {
		case f.Marks[string(mark)]:
			histories[key] = history{ofSubject: true}
		case !h.ofSubject && !ofSessions[key].ofSubject:
			delete(histories, key)
		case h.ofOthers || ofSessions[key].ofOthers || slices.ContainsFunc(f.sessionsWithKey(key), f.isOthers):
			histories[key] = history{ofSubject: true, ofOthers: true}
		default:
			marks = append(marks, mark)
		}
	}
	f.CallMarks = append(marks, f.CallMarks...)
	return histories
}

// historiesOfSessions returns what the subject's sessions show about the histories with their keys.
func (f historyFinder) historiesOfSessions() map[string]history {
	histories := map[string]history{}
	for _, id := range f.Sessions {
		s := f.session(id)
		if s.GetSession() == nil || f.isLater(s.Record.Created) {
			continue
		}
		several, err := f.st.Digester().HasSeveralUsers(f.st.Graph, s.Node.Node)
		f.ok(err)
		key := f.keyOf(s.Node.Node)
		histories[key] = history{ofSubject: true, ofOthers: several || histories[key].ofOthers}
	}
	delete(histories, "")
	return histories
}

// historyItems yields the items that predate the erasure, each with the digest of its session key. The namespace of an
// item is openai-agents/KEY or, for a key that is no valid element, openai-agents/sha256/HASH.
func (f historyFinder) historyItems() iter.Seq2[string, *pb.Node] {
	return func(yield func(string, *pb.Node) bool) {
		for n := range f.each(f.source.ofKind(stored.MemoryType)) {
			namespace := stored.Memory(n.Node).GetNamespace()
			if len(namespace) < 2 || namespace[0] != "openai-agents" || f.isLater(n.Record.Created) {
				continue
			}
			key := f.st.Digester().Digest(stored.SessionKeyMetadata, namespace[1])
			if namespace[1] == "sha256" {
				key = f.keyOf(n.Node)
			}
			if key != "" && !yield(key, n.Node) {
				return
			}
		}
	}
}

// keyOf returns the digest of the session key that a session or a memory was sent, or "" if that is unknown.
func (f historyFinder) keyOf(n *pb.Node) string {
	resolved, err := f.st.Digester().Resolve(f.st.Graph, n)
	f.ok(err)
	key, original, masked := subject.Split(resolved[stored.SessionKeyMetadata])
	if masked || key == "" {
		return original
	}
	return f.st.Digester().Digest(stored.SessionKeyMetadata, key)
}

func (f historyFinder) usersOfItem(n *pb.Node) []string {
	return slices.Collect(maps.Keys(f.st.Digester().Users(stored.Memory(n).Metadata, f.originals(n))))
}
