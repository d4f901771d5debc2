package memory

// This file stores the receipts by which package record links later calls to the memories that a read returned.

import (
	"cmp"
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// How long a read waits for its receipt. A caller that relaxes consistency wants an answer even without a leader.
const (
	receiptTimeout        = 2 * time.Second
	relaxedReceiptTimeout = 100 * time.Millisecond
)

const maxSessionKeyBytes = 4096

func checkSessionKey(key string) error {
	if len(key) > maxSessionKeyBytes {
		return graph.Invalidf("session_key", "is %d bytes, at most %d", len(key), maxSessionKeyBytes)
	}
	return nil
}

// noteRecall stores the receipt of a block, and returns the warnings for the reply.
func (m *Service) noteRecall(ctx context.Context, reply *pb.RecallResponse) []string {
	if len(reply.Items) == 0 {
		return nil
	}
	return m.note(ctx, func(_ context.Context, t *txn.Txn) error { return record.NoteRecall(t, reply) })
}

// noteReads stores the receipt of what a conversation has read, and returns the warnings for the reply.
func (m *Service) noteReads(ctx context.Context, sessionKey string, memories []*pb.Memory) []string {
	if sessionKey == "" || len(memories) == 0 {
		return nil
	}
	return m.note(ctx, func(ctx context.Context, t *txn.Txn) error {
		// An erasure needs the reader even if the receipt is refused, as it is when the tenant has too many.
		receiptErr := record.NoteReads(t, sessionKey, memories)
		readerErr := m.noteReader(ctx, t, sessionKey, memories)
		return cmp.Or(receiptErr, readerErr)
	})
}

// note runs a write on behalf of the server, so the reply keeps the revision that it read. If the write fails, the read
// still succeeds.
func (m *Service) note(ctx context.Context, write func(context.Context, *txn.Txn) error) []string {
	timeout := receiptTimeout
	if txn.CallOf(ctx).Consistency != txn.Linearizable {
		timeout = relaxedReceiptTimeout
	}
	ctx, cancel := context.WithTimeout(txn.ForTenant(ctx, txn.TenantOf(ctx)), timeout)
	defer cancel()
	t, err := m.Graph.Begin(ctx, nil)
	if err == nil {
		t.AssumeCurrent()
		err = write(ctx, t)
	}
	if err == nil {
		return nil
	}
	return []string{"a call that holds these items may not be linked to them, unless it passes memory_ids: " + err.Error()}
}
