package ownership

// MemoryGraphSession stores a history for the OpenAI Agents SDK. Its items are memories without a source, so no link leads from
// Ada's session "chat-17" to them: they only have the same session key. This file decides about histories by their keys.

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// hashedKeys is the second element of the namespace of a history whose session key is no valid element.
const hashedKeys = "sha256"

// maxPlainKeyBytes is the length of the longest session key that is an element of its history's namespace.
const maxPlainKeyBytes = 256

// A HistoryKey identifies the history of a session, also after the session's deletion.
type HistoryKey struct {
	// Prefix begins the namespace of each item. It is nil if the session has no key.
	Prefix []string
	digest string
}

// HistoryKeyOf returns the key of a session's history.
func HistoryKeyOf(st *txn.Snapshot, session *pb.Node) (HistoryKey, error) {
	f := historyFinder{newFinder(st, Subject{})}
	k := HistoryKey{digest: f.keyOf(session)}
	switch key := session.GetSession().GetMetadata()[stored.SessionKeyMetadata]; {
	case k.digest == "":
	case k.digest != st.Digester().Digest(stored.SessionKeyMetadata, key): // it is masked
		k.Prefix = []string{recorded.HistoryRoot}
	case len(key) > maxPlainKeyBytes || strings.Contains(key, "\x00"):
		k.Prefix = []string{recorded.HistoryRoot, hashedKeys, fmt.Sprintf("%x", sha256.Sum256([]byte(key)))}
	default:
		k.Prefix = []string{recorded.HistoryRoot, key}
	}
	return k, f.err
}

// Has reports whether a memory is an item of the history.
func (k HistoryKey) Has(st *txn.Snapshot, n *pb.Node) (bool, error) {
	f := historyFinder{&finder{st: st}}
	has := f.keyOfItem(n) == k.digest
	return has, f.err
}

// HasSession reports whether a session has the key, in the graph or archived.
func (k HistoryKey) HasSession(st *txn.Snapshot) (bool, error) {
	source, err := Open(st)
	if err != nil {
		return false, err
	}
	f := newFinder(st, Subject{source: source})
	ids := f.sessionsWithKey(k.digest)
	return len(ids) > 0, f.err
}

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
		namesSubject := !f.InfersNoOwner && f.isNamed(nil, users...)
		h.ofSubject = h.ofSubject || namesSubject
		namesOther := len(users) > 0 && !slices.ContainsFunc(users, f.identifies)
		h.ofOthers = h.ofOthers || namesOther || f.Shared[n.Id]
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
		case f.IsIn == nil && f.keepsSessionWith(key): // the history spans more than the requested session
			delete(histories, key)
		case f.IsIn == nil:
			histories[key] = history{ofSubject: true}
			marks = append(marks, mark)
		case h.ofOthers || ofSessions[key].ofOthers || slices.ContainsFunc(f.sessionsWithKey(key), f.isOthers):
			histories[key] = history{ofSubject: true, ofOthers: true}
		default:
			marks = append(marks, mark)
		}
	}
	f.CallMarks = append(marks, f.CallMarks...)
	return histories
}

// keepsSessionWith reports whether the erasure leaves a session that has the key with a digest.
func (f historyFinder) keepsSessionWith(key string) bool {
	return slices.ContainsFunc(f.sessionsWithKey(key), func(id string) bool { return !f.erases(id) })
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

// historyItems yields the items that predate the erasure, each with the digest of its session key.
func (f historyFinder) historyItems() iter.Seq2[string, *pb.Node] {
	return func(yield func(string, *pb.Node) bool) {
		for n := range f.each(f.source.ofKind(stored.MemoryType)) {
			if f.isLater(n.Record.Created) {
				continue
			}
			if key := f.keyOfItem(n.Node); key != "" && !yield(key, n.Node) {
				return
			}
		}
	}
}

// keyOfItem returns the digest of the session key of an item, or "" for any other memory. The namespace of an item is
// openai-agents/KEY or, for a key that is no valid element, openai-agents/sha256/HASH.
func (f historyFinder) keyOfItem(n *pb.Node) string {
	switch namespace := stored.Memory(n).GetNamespace(); {
	case !recorded.IsHistoryItem(stored.Memory(n)):
		return ""
	case namespace[1] == hashedKeys:
		return f.keyOf(n)
	default:
		return f.st.Digester().Digest(stored.SessionKeyMetadata, namespace[1])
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
