package transfer

// This file remembers when an imported session was deleted, so that an importer that follows its file does not restore it.

import (
	"cmp"
	"context"
	"slices"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// DeletionMarks returns the marks that the deletion of a session leaves. Only one that was made of a file has any.
func DeletionMarks(d subject.Digester, session *pb.Node) [][]byte {
	metadata := session.GetSession().GetMetadata()
	if metadata[recorded.ImportFormatMetadata] == "" {
		return nil
	}
	first := cmp.Or(metadata[recorded.ImportOriginMetadata], session.Id)
	return slices.Concat(recorded.ConversationMarks(d, metadata), recorded.KeyMarks(session), [][]byte{recorded.NodeMark(first)})
}

// MarkDeleted stores the marks of a session that has just been deleted.
func MarkDeleted(ctx context.Context, e *txn.Engine, st *txn.Snapshot, marks [][]byte) error {
	writes, err := lasting.Deleted.Writes(st, marks, e.Clock())
	if err == nil && len(writes) > 0 {
		_, err = e.ProposeInternal(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: writes}))
	}
	return err
}

// deletedAt returns when a session of a conversation was last deleted, or the zero time.
func deletedAt(d *txn.Draft, c *pb.ImportConversation) time.Time {
	if !d.Txn.RefusesRemoved() {
		return time.Time{}
	}
	marks := [][]byte{recorded.NodeMark(c.SessionId), recorded.ConversationMark(d.Snap.Digester(), c.Id, c.User)}
	if c.Id != "" { // it is the session key of a chat that was imported as calls
		marks = append(marks, d.Digests().SessionKeys(c.Id)...)
	}
	return lasting.Deleted.At(d, marks...)
}
