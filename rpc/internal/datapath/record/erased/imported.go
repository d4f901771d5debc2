package erased

// This file applies the rules for late calls to the records of a file.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CheckImported refuses a new session or standalone record that was erased, or one of whose subjects was, unless it is
// dated after that.
func CheckImported(d *txn.Draft, n *pb.Node) error {
	date := stored.TimeOrZero(cmp.Or(n.GetSession().GetCreatedAt(), n.CreatedAt))
	var err error
	if s := n.GetSession(); s != nil {
		err = cmp.Or(CheckEntries(d, s.Metadata, date), check(d, recorded.NodeMark(cmp.Or(n.Id, s.Id)), date, "", "this session"))
	} else if o := graph.OriginOf(n); o != nil {
		err = cmp.Or(CheckEntries(d, o.Metadata, date), CheckRecord(d, n.Id, date), CheckMemory(d, stored.Memory(n), date))
	}
	if err == nil || d.Node(n.Id) != nil {
		return nil
	}
	return err
}

// CheckRecord refuses a standalone record that is dated before the erasure of its id.
func CheckRecord(d *txn.Draft, id string, date time.Time) error {
	return check(d, recorded.RecordMark(id), date, "", "this record")
}

// CheckMemory refuses a memory, which may be nil, that is dated before the erasure of its key. One that names a user is
// judged by that user instead, because users may share keys.
func CheckMemory(d *txn.Draft, m *pb.Memory, date time.Time) error {
	if m == nil || m.Metadata[subject.UserKeyIn(m.Metadata)] != "" {
		return nil
	}
	return check(d, recorded.MemoryMark(d.Snap.Digester(), m), date, "", "this memory")
}

// CheckDeleted refuses the report of a followed file that is dated before the deletion of a session with its trace or its
// call id. Either may be empty.
func CheckDeleted(d *txn.Draft, traceID, callID string, date time.Time) error {
	if !d.Txn.RefusesDeleted() {
		return nil
	}
	at := lasting.Deleted.At(d, recorded.TraceMark(traceID), recorded.CallMark(callID))
	if !date.Before(at) {
		return nil
	}
	message := "its session was deleted at " + at.UTC().Format(time.RFC3339)
	return &graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonErased, Message: message}
}

// CheckEntries refuses a record that is dated before the erasure of a subject in its metadata.
func CheckEntries(d *txn.Draft, metadata map[string]string, date time.Time) error {
	return checkSubjects(d, metadata, date, "metadata", "a subject of the record")
}

// ConversationAt returns when a conversation of a file or one of its subjects was last erased, or the zero time.
func ConversationAt(d *txn.Draft, c *pb.ImportConversation) (last time.Time) {
	if !HasMarks(d) {
		return last
	}
	digester := d.Snap.Digester()
	marks := [][]byte{recorded.NodeMark(c.SessionId), recorded.ConversationMark(digester, c.Id, c.User)}
	for _, key := range subject.UserKeys() {
		if c.User != "" {
			marks = append(marks, recorded.SubjectMark(digester, key, c.User))
		}
	}
	for key, value := range c.Metadata {
		marks = append(marks, recorded.SubjectMark(digester, key, value))
	}
	if !HadOtherUser(d, c) {
		marks = append(marks, d.Digests().SessionKeys(c.SessionKey)...)
	}
	for _, mark := range marks {
		if at := timeOf(d, mark); at.After(last) {
			last = at
		}
	}
	return last
}

// HadOtherUser reports whether the id of a conversation was erased with the imported session of another user. The mark of
// that session's key then says nothing about this conversation.
func HadOtherUser(d *txn.Draft, c *pb.ImportConversation) bool {
	if c.Id == "" || c.User == "" {
		return false
	}
	digester := d.Snap.Digester()
	if !isErased(d, recorded.NamedConversationMark(digester, c.Id)) {
		return false
	}
	for _, key := range subject.UserKeys() {
		if isErased(d, recorded.ConversationMark(digester, c.Id, digester.Digest(key, c.User))) { // a plugin had masked the user
			return false
		}
	}
	return !isErased(d, recorded.ConversationMark(digester, c.Id, c.User))
}
