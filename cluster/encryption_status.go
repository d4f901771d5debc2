package cluster

import (
	"fmt"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// encryptionState is the progress of re-encryption since the node started.
type encryptionState struct {
	logRewritten atomic.Bool
	// problem is the result of the last attempt, or nil before the first has ended.
	problem atomic.Pointer[error]
}

// EncryptionStatus describes encryption at rest on one node.
type EncryptionStatus struct {
	// Active is the key under which the node writes.
	Active keyring.ID
	// Needed lists the keys without which the node would not start, Active first. It includes [keyring.Plaintext]
	// until all plaintext is gone.
	Needed []keyring.ID
	// Bytes is the size of the store and the log by key. It is empty for a node in memory.
	Bytes map[keyring.ID]uint64
	// Problem is why the last attempt at re-encryption did not finish, or nil.
	Problem error
}

// Encryption returns the state of encryption at rest. It reads the header of every store file.
func (n *Node) Encryption() (EncryptionStatus, error) {
	if err := n.health.checkRunning(); err != nil {
		return EncryptionStatus{}, err
	}
	s := EncryptionStatus{Active: n.config.Store.Keys.Active(), Needed: n.Identity().Keys()}
	if n.config.InMemory {
		s.Needed = []keyring.ID{s.Active}
		return s, nil
	}
	if problem := n.encryption.problem.Load(); problem != nil && len(s.Needed) > 1 {
		s.Problem = *problem
	}
	if err := n.countBytesByKey(&s); err != nil {
		return s, fmt.Errorf("encryption status: %w", err)
	}
	return s, nil
}
