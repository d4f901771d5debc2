package ownership

// An imported system prompt can outlive its chat: Ada's chat is deleted, and "The customer is Ada" stays as a template that nothing
// uses. So a deleted chat leaves marks of whose its templates were. This file makes these marks, and lists the templates by them.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// These take the place of a user's digest in a mark.
const (
	someUser = "some user"
	noUser   = "no user"
)

// usedByMark returns the mark that a deleted session of a user had a template.
func usedByMark(d subject.Digester, templateID, user string) []byte {
	return d.Sum("template of deleted session", templateID, user)[:recorded.MarkBytes]
}

// TemplateMarks returns the marks that tie the templates of a session to its users, for after its deletion.
func TemplateMarks(st *txn.Snapshot, session stored.Node) (marks [][]byte, _ error) {
	f := newTemplateFinder(st)
	f.All = []*Finding{{Type: stored.SessionType, Action: Erase, Position: session.Record.Position}}
	users := []string{noUser}
	for user := range f.usersOf(session.Node) {
		users[0] = someUser
		users = append(users, user)
	}
	for _, id := range f.usedTemplates() {
		for _, user := range users {
			marks = append(marks, usedByMark(st.Digester(), id, user))
		}
	}
	return marks, f.err
}

// UnusedSystemPrompts returns a near miss for each imported system prompt that nothing uses, unless its chats are known to
// have had only other users than the subject with a metadata entry.
func UnusedSystemPrompts(st *txn.Snapshot, key, value string) (misses []Finding, _ error) {
	f := newTemplateFinder(st)
	d := st.Draft()
	digester := st.Digester()
	keys := subject.Keys(key)
	var digests []string
	for _, form := range unicodeForms(value) {
		for _, key := range keys {
			digests = append(digests, digester.Digest(key, form))
		}
	}
	isUser := slices.Contains(subject.UserKeys(), keys[0])
	for n := range f.each(stored.Walk(st.Graph, graph.Walk{Type: stored.TemplateType})) {
		if !recorded.IsSystemPrompt(n.Node) {
			continue
		}
		if uses, _ := f.otherUses(n); uses > 0 {
			continue
		}
		had := func(user string) bool { return !lasting.Deleted.At(d, usedByMark(digester, n.Id, user)).IsZero() }
		miss := Finding{ID: n.Id, Type: n.Type, Action: Keep, Reason: "is the system prompt of a deleted chat, which may have been the subject's"}
		switch {
		case slices.ContainsFunc(digests, had):
			miss.Reason = "is the system prompt of a deleted chat of the subject"
		case isUser && had(someUser) && !had(noUser):
			continue
		}
		misses = append(misses, miss)
	}
	f.ok(d.Err)
	return misses, f.err
}
