package erased

// This file applies the rules for late calls to the records of a file.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CheckImported refuses a new session or standalone record that is dated before the erasure of one of its subjects. A
// session that was made of a chat file is also refused by its own id, even without a date.
func CheckImported(d *txn.Draft, n *pb.Node) error {
	date := stored.TimeOrZero(cmp.Or(n.GetSession().GetCreatedAt(), n.CreatedAt))
	metadata := n.GetSession().GetMetadata()
	err := cmp.Or(CheckEntries(d, metadata, date), CheckEntries(d, graph.OriginOf(n).GetMetadata(), date))
	if err == nil && metadata[recorded.ImportFormatMetadata] != "" {
		err = check(d, recorded.NodeMark(n.Id), date, "", "this session")
	}
	if err == nil || d.Node(n.Id) != nil {
		return nil
	}
	return err
}

// CheckEntries refuses a record that is dated before the erasure of a subject in its metadata.
func CheckEntries(d *txn.Draft, metadata map[string]string, date time.Time) error {
	return checkSubjects(d, metadata, date, "metadata", "a subject of the record")
}

// ConversationAt returns when a conversation of a file or its user was last erased, or the zero time.
func ConversationAt(d *txn.Draft, c *pb.ImportConversation) (last time.Time) {
	if possible, err := d.Txn.MayBeErased(); !d.OK(err) || !possible {
		return last
	}
	digester := d.Snap.Digester()
	marks := [][]byte{recorded.NodeMark(c.SessionId), recorded.ConversationMark(digester, c.Id, c.User)}
	for _, key := range subject.UserKeys() {
		if c.User != "" {
			marks = append(marks, recorded.SubjectMark(digester, key, c.User))
		}
	}
	for _, mark := range marks {
		if at, err := d.Snap.ErasedAt(mark); d.OK(err) && at.After(last) {
			last = at
		}
	}
	return last
}
