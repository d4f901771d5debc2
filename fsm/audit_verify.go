package fsm

import (
	"errors"
	"fmt"
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An AuditBreak is the first record of a chain that is broken or missing.
type AuditBreak struct {
	Chain    string
	Sequence uint64
	// Problem describes the break as a phrase whose implied subject is the record.
	Problem string
}

// VerifyAudit recomputes the hash chains of a state and returns the first break of each. visit sees the records before
// the break, and its error ends the verification.
func VerifyAudit(snap *store.Snapshot, visit func(*pb.AuditRecord) error) (breaks []AuditBreak, err error) {
	head, err := snap.AuditHead()
	if err != nil {
		return nil, err
	}
	for _, name := range AuditChains() {
		sequence, problem, err := verifyAuditChain(snap, auditChain(head, name), visit)
		if err != nil {
			return nil, err
		}
		if problem != "" {
			breaks = append(breaks, AuditBreak{name, sequence, problem})
		}
	}
	return breaks, nil
}

func verifyAuditChain(snap *store.Snapshot, chain *pb.AuditChain, visit func(*pb.AuditRecord) error) (sequence uint64, problem string, err error) {
	last := chain.ExpiredSequence
	hash := chain.ExpiredHash
	count := uint64(0)
	for r, err := range snap.AuditRecords(chain.Name, 0, math.MaxUint64, false) {
		switch {
		case r != nil && errors.Is(err, store.ErrDamaged):
			return r.Sequence, "cannot be decoded", nil
		case err != nil:
			return 0, "", err
		case r.Hash != auditHash(r):
			return r.Sequence, "does not match its hash: it was modified", nil
		case r.PreviousHash != hash && last == 0:
			return r.Sequence, "is the oldest of its chain but has a predecessor: records were removed", nil
		case r.PreviousHash != hash:
			return r.Sequence, fmt.Sprintf("does not follow record %d: that record was replaced, or records between them were removed", last), nil
		case r.Sequence > chain.LastSequence:
			return r.Sequence, "is beyond the end of its chain: it was added", nil
		}
		if err := visit(r); err != nil {
			return 0, "", err
		}
		last = r.Sequence
		hash = r.Hash
		count++
	}
	switch {
	case last != chain.LastSequence:
		return chain.LastSequence, "is missing: the end of the chain was removed", nil
	case hash != chain.LastHash:
		return last, "does not have the hash with which its chain ends: it was replaced", nil
	case count != chain.Records:
		return last, fmt.Sprintf("ends a chain of %d records, which should have %d", count, chain.Records), nil
	}
	return 0, "", nil
}
