package raftlog

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"
)

// What Raft calls the two halves of a vote, and the one row that has them both.
const (
	voteTerm = "LastVoteTerm"
	voteFor  = "LastVoteCand"
	keyVote  = "LastVote"
)

var _ raft.StableStore = (*Votes)(nil)

// Votes are a raft.StableStore that writes a vote whole. Raft writes its term and then its candidate (hashicorp/raft#661): a node that died in between would
// vote for the candidate of its vote before, without a look at its log. One write is also sooner on the disk, and nobody leads before.
type Votes struct {
	raft.StableStore
	// term is that of a vote whose candidate is still to come. It is of Raft's main goroutine.
	term uint64
}

// NewVotes writes votes to inner.
func NewVotes(inner raft.StableStore) *Votes { return &Votes{StableStore: inner} }

// SetUint64 stores a number; the term of a vote when its candidate is there.
func (v *Votes) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTerm {
		v.term = value
		return nil
	}
	return v.StableStore.SetUint64(key, value)
}

// Set stores a value.
func (v *Votes) Set(key, value []byte) error {
	if string(key) != voteFor {
		return v.StableStore.Set(key, value)
	}
	return v.StableStore.Set([]byte(keyVote), append(binary.BigEndian.AppendUint64(nil, v.term), value...))
}

// GetUint64 returns a number; its errors are those of the store below.
func (v *Votes) GetUint64(key []byte) (uint64, error) {
	if string(key) != voteTerm {
		return v.StableStore.GetUint64(key)
	}
	term, _, err := v.vote()
	return term, err
}

// Get returns a value; its errors are those of the store below.
func (v *Votes) Get(key []byte) ([]byte, error) {
	if string(key) != voteFor {
		return v.StableStore.Get(key)
	}
	_, candidate, err := v.vote()
	return candidate, err
}

func (v *Votes) vote() (term uint64, candidate []byte, err error) {
	row, err := v.StableStore.Get([]byte(keyVote))
	if err != nil {
		return 0, nil, err
	}
	if len(row) < 8 {
		return 0, nil, fmt.Errorf("key %q: %d bytes are not a vote: %w", keyVote, len(row), ErrDamaged)
	}
	return binary.BigEndian.Uint64(row), row[8:], nil
}
