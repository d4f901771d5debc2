package raftlog

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// sizes tracks the size of each log entry. It is safe for concurrent use.
type sizes struct {
	mu sync.Mutex
	// entries are in the order of their indexes, total is the sum of their bytes.
	entries []sized
	total   uint64
}

type sized struct{ index, bytes uint64 }

func (s *sizes) find(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(s.entries, index, func(e sized, index uint64) int { return cmp.Compare(e.index, index) })
}

// put records an entry's size, replacing any previous size for its index.
func (s *sizes) put(index, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total += bytes
	at, found := s.find(index)
	if found {
		s.total -= s.entries[at].bytes
		s.entries[at].bytes = bytes
		return
	}
	s.entries = slices.Insert(s.entries, at, sized{index, bytes})
}

// drop forgets the entries from low to high, both included.
func (s *sizes) drop(low, high uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from, _ := s.find(low)
	to, found := s.find(high)
	if found {
		to++
	}
	if from >= to {
		return
	}
	for _, e := range s.entries[from:to] {
		s.total -= e.bytes
	}
	s.entries = slices.Delete(s.entries, from, to)
}

type indexRange struct{ low, high uint64 }

const (
	// faultBytes is about how much Linux maps when a process touches one page of a file (fault_around_bytes).
	faultBytes = 64 << 10
	// folioBytes is the most that it maps instead if the page cache holds a large entry in one piece.
	folioBytes = 2 << 20
	// deletionStepBytes is about how much of the file one step of a deletion maps.
	deletionStepBytes = 8 << 20
)

// deletionSteps divides a deletion into steps. The steps of a prefix ascend. Those of the whole log descend, so that a
// crash leaves a shorter log that is still recognized as superseded. Any other range is one step.
func (s *sizes) deletionSteps(low, high uint64) (steps []indexRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.entries) == 0 || low > s.entries[0].index {
		return []indexRange{{low, high}}
	}
	mapped := uint64(0)
	for _, e := range s.entries {
		if e.index >= high {
			break
		}
		mapped += min(e.bytes, folioBytes)
		if mapped >= deletionStepBytes {
			steps = append(steps, indexRange{low, e.index})
			low, mapped = e.index+1, 0
		}
	}
	steps = append(steps, indexRange{low, high})
	if high >= s.entries[len(s.entries)-1].index {
		slices.Reverse(steps)
	}
	return steps
}

func (s *sizes) sum() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.total
}

// newest counts the newest entries that fit in bytes. Gaps count as entries, because Raft counts by index.
func (s *sizes) newest(bytes uint64) (entries uint64, all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total <= bytes {
		if len(s.entries) > 0 {
			entries = s.entries[len(s.entries)-1].index - s.entries[0].index + 1
		}
		return entries, true
	}
	last := s.entries[len(s.entries)-1].index
	for _, e := range slices.Backward(s.entries) {
		if e.bytes > bytes {
			return last - e.index, false
		}
		bytes -= e.bytes
	}
	return last - s.entries[0].index + 1, true
}

// storedBytes returns the framed size of an entry's values, without compression or encryption.
func storedBytes(log *raft.Log) uint64 {
	bytes := uint64(len(log.Data) + SealOverheadBytes)
	if len(log.Extensions) > 0 {
		bytes += uint64(len(log.Extensions) + SealOverheadBytes)
	}
	return bytes
}
