package cluster

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// maxCheckpoints is how many checkpoints a node keeps: more than an hour's worth.
const maxCheckpoints = 128

// A Mark is a consistency checkpoint: the digest of a node's state right after a log entry without commands. Every node
// records one there, so states can be compared at the same revision while writes continue.
type Mark struct {
	Index, Revision uint64
	Digest          [32]byte
}

// isCheckpoint reports whether an entry is a consistency checkpoint: a command entry without commands. Every leader
// appends one at the start of its term.
func isCheckpoint(log *raft.Log) bool {
	if log.Type != raft.LogCommand || len(log.Data) > maxCheckpointBytes {
		return false
	}
	commands, err := fsm.DecodeEntry(log.Data)
	return err == nil && len(commands) == 0
}

// maxCheckpointBytes is above the size of an empty entry and below that of any entry with a meaningful command.
const maxCheckpointBytes = 8

// throughCheckpoint returns the number of entries up to and including the first checkpoint, or len(logs).
func throughCheckpoint(logs []*raft.Log) int {
	for i, log := range logs {
		if isCheckpoint(log) {
			return i + 1
		}
	}
	return len(logs)
}

// checkpoints holds a node's most recent consistency checkpoints.
type checkpoints struct {
	// mu guards the fields below.
	mu sync.Mutex
	// all is sorted by index. applied is the last applied index.
	all     []Mark
	applied uint64
	// changed is closed when applied advances. It is nil while there is no waiter.
	changed chan struct{}
}

// advance records that entries up to an index were applied. mark is the checkpoint at that index, or nil.
func (m *checkpoints) advance(upTo uint64, mark *Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied = upTo
	if mark != nil {
		if len(m.all) == maxCheckpoints {
			m.all = append(m.all[:0], m.all[1:]...)
		}
		m.all = append(m.all, *mark)
	}
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// reset drops all checkpoints after a snapshot was installed: they say nothing about the new state.
func (m *checkpoints) reset(upTo uint64) {
	m.mu.Lock()
	m.all = m.all[:0]
	m.mu.Unlock()
	m.advance(upTo, nil)
}

// at returns the checkpoint at an index, if known. passed reports whether that index is applied, and moved is closed
// when the answer may have changed.
func (m *checkpoints) at(index uint64) (mark Mark, known, passed bool, moved <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, one := range m.all {
		if one.Index == index {
			mark, known = one, true
		}
	}
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return mark, known, m.applied >= index, m.changed
}

// newest returns the latest checkpoint, whose Index is 0 if there is none. moved is closed when there may be a later
// one.
func (m *checkpoints) newest() (mark Mark, moved <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	if len(m.all) > 0 {
		mark = m.all[len(m.all)-1]
	}
	return mark, m.changed
}

// ErrNoMark means that the node has no consistency checkpoint at a revision: the entry there is not a checkpoint, is
// too old, or arrived in a snapshot.
type ErrNoMark struct{ Index uint64 }

func (e *ErrNoMark) Error() string {
	return fmt.Sprintf("this node has no digest at entry %d: create another consistency checkpoint", e.Index)
}

// wait returns the checkpoint at an index once that is applied. The error wraps that of ctx, or is an [*ErrNoMark].
func (m *checkpoints) wait(ctx context.Context, index uint64) (Mark, error) {
	for {
		mark, known, passed, moved := m.at(index)
		switch {
		case known:
			return mark, nil
		case passed:
			return Mark{}, &ErrNoMark{Index: index}
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return Mark{}, fmt.Errorf("digest after entry %d: %w", index, ctx.Err())
		}
	}
}
