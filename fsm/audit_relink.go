package fsm

import (
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// RelinkAudit makes the records that a salvage has read into valid hash chains again. They keep their sequence numbers,
// which show what is missing, and their hashes up to the first missing record of their chain.
func RelinkAudit(rows *store.Store) error {
	snap := rows.Snapshot()
	defer snap.Close()
	old, err := snap.AuditHead()
	if err != nil {
		return err
	}
	head := &logpb.AuditHead{Sequence: old.Sequence, Instant: old.Instant, Retention: old.Retention}
	var pending []*pb.AuditRecord
	commit := func() error {
		batch := rows.Begin()
		batch.PutAudit(head, pending...)
		pending = nil
		return batch.Commit()
	}
	for _, name := range AuditChains() {
		was := auditChain(old, name)
		chain := &pb.AuditChain{Name: name, Expired: was.Expired, ExpiredSequence: was.ExpiredSequence}
		for r, err := range snap.AuditRecords(name, 0, math.MaxUint64, false) {
			if err != nil {
				return err
			}
			relink(head, chain, r)
			pending = append(pending, r)
			if len(pending) < MaxAuditBatch {
				continue
			}
			if err := commit(); err != nil {
				return err
			}
		}
	}
	return commit()
}

// relink appends an existing record to a chain.
func relink(head *logpb.AuditHead, chain *pb.AuditChain, r *pb.AuditRecord) {
	if chain.Records == 0 {
		head.Chains = append(head.Chains, chain)
		chain.ExpiredHash = r.PreviousHash
		chain.LastHash = r.PreviousHash
	}
	r.PreviousHash = chain.LastHash
	r.Hash = auditHash(r)
	chain.Records++
	chain.LastSequence = r.Sequence
	chain.LastHash = r.Hash
	head.Sequence = max(head.Sequence, r.Sequence)
}
