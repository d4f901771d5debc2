package memory

// MemoryGraphSession keeps a history for the OpenAI Agents SDK as memories. Deleting the session "chat-17" would leave all its
// messages there. So this file deletes a history with the last session of its key.

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxHistoryLead is how much later than its session a history may have been written, and still expire with it. A later
// one is in use by an application that no longer records its calls.
const maxHistoryLead = 24 * time.Hour

// A History is the items under the key of a session that is about to be deleted.
type History struct {
	service *Service
	key     ownership.HistoryKey
	// revision is that of the state in which the items were found. Later items belong to a new conversation.
	revision graph.Revision
	// marks keep an import from bringing the items back. A history that expires leaves none.
	marks [][]byte
}

// HistoryOf returns the history that may have to go with a session, or nil.
func (m *Service) HistoryOf(ctx context.Context, current *txn.Snapshot, session *pb.Node, expires bool) (*History, error) {
	if session.GetSession() == nil {
		return nil, nil
	}
	key, err := ownership.HistoryKeyOf(current, session)
	if err != nil || key.Prefix == nil {
		return nil, err
	}
	if count, err := current.Graph.CountNodes(0, Type); err != nil || count == 0 {
		return nil, err
	}
	state, _, err := stored.GetSession(current.Graph, session.Id)
	if err != nil {
		return nil, err
	}
	h := &History{service: m, key: key}
	var written time.Time
	err = h.eachItem(ctx, func(st *txn.Snapshot, item stored.Node) bool {
		h.revision = st.Revision
		if !expires {
			h.marks = append(h.marks, marksOf(st, stored.Memory(item.Node))...)
		}
		if at := stored.Memory(item.Node).UpdatedAt.AsTime(); at.After(written) {
			written = at
		}
		return true
	})
	isInUse := expires && written.Sub(state.UpdatedAt.AsTime()) > maxHistoryLead
	if err != nil || h.revision == 0 || isInUse {
		return nil, err
	}
	return h, nil
}

// eachItem visits the items in this node's state, newest first, until visit returns false.
func (h *History) eachItem(ctx context.Context, visit func(*txn.Snapshot, stored.Node) (more bool)) error {
	st, rows, err := h.service.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return err
	}
	defer rows.Close()
	j := &join{rows: rows, reverse: true}
	return j.scan(&group{prefix: memberPrefix(h.key.Prefix)}, 0, func(at graph.Position) (bool, error) {
		n, err := stored.Decode(st.Graph.NodeAt(at))
		if err != nil || n.Node == nil {
			return err == nil, err
		}
		isItem, err := h.key.Has(st, n.Node)
		return err == nil && (!isItem || visit(st, n)), err
	})
}

// DeleteIfOrphaned deletes the history, unless a session has its key or it was written to since HistoryOf.
func (h *History) DeleteIfOrphaned(ctx context.Context, current *txn.Snapshot) error {
	if hasSession, err := h.key.HasSession(current); err != nil || hasSession {
		return err
	}
	isChanged := false
	err := h.eachItem(ctx, func(_ *txn.Snapshot, item stored.Node) bool {
		isChanged = item.Record.Modified > h.revision
		return !isChanged
	})
	if err != nil || isChanged {
		return err
	}
	if err := lasting.Deleted.Store(ctx, h.service.Graph, current, h.marks, h.service.Clock()); err != nil {
		return err
	}
	for {
		removal := &Removal{}
		err := h.eachItem(ctx, func(_ *txn.Snapshot, item stored.Node) bool {
			return item.Record.Modified > h.revision || !removal.Add(item, true)
		})
		if err != nil || len(removal.Writes) == 0 {
			return err
		}
		_, err = h.service.Graph.ProposeInternal(ctx, current.Tenant, txn.WriteRecords(&removal.WriteRecords))
		if err != nil && !txn.HasReason(err, graph.ReasonPlanStale) {
			return err
		}
	}
}
