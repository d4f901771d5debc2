package transfer

// This file remembers when an imported session was deleted, so that an importer that follows its file does not restore it.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// DeletionMarks returns the marks that the deletion of a session leaves. Only one that was made of a file has any.
func DeletionMarks(st *txn.Snapshot, session stored.Node) (marks [][]byte, _ error) {
	metadata := session.GetSession().GetMetadata()
	d := st.Draft()
	switch {
	case metadata[recorded.ImportFormatMetadata] != "":
		first := cmp.Or(metadata[recorded.ImportOriginMetadata], session.Id)
		marks = slices.Concat(recorded.ConversationMarks(st.Digester(), metadata), recorded.KeyMarks(session.Node))
		marks = append(marks, recorded.NodeMark(first))
	case session.GetSession() == nil || !lasting.Followed.HasSession(d, session.Id): // imported spans look like live ones
		return nil, d.Err
	}
	for _, t := range []pb.NodeType{stored.ResponseType, stored.ToolType, stored.SpanType} {
		for n, err := range stored.Walk(recorded.WithRemnants(st.Graph), graph.Walk{Session: session.Record.Position, Type: t}) {
			if err != nil {
				return nil, err
			}
			if id := stored.TraceID(n.Node); id != "" {
				marks = append(marks, recorded.TraceMark(id))
			}
			if id := stored.Call(n.Node).GetCallId(); id != "" {
				marks = append(marks, recorded.CallMark(id))
			}
		}
	}
	ofTemplates, err := ownership.TemplateMarks(st, session)
	return append(marks, ofTemplates...), err
}

// deletedAt returns when a session of a conversation was last deleted, or the zero time.
func deletedAt(d *txn.Draft, c *pb.ImportConversation) time.Time {
	if !d.Txn.RefusesRemoved() {
		return time.Time{}
	}
	marks := [][]byte{recorded.NodeMark(c.SessionId), recorded.ConversationMark(d.Snap.Digester(), c.Id, c.User)}
	marks = append(marks, d.Digests().SessionKeys(cmp.Or(c.SessionKey, c.Id))...)
	return lasting.Deleted.At(d, marks...)
}
