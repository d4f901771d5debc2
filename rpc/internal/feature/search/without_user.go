package search

// The index has a label for each metadata entry of a session, but none for an absent key. A recall that names no user would
// therefore read every session with a matching word, only to find that it has a user. This file lists the other sessions.

import (
	"encoding/binary"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// kindWithoutUser rows have the position of a session as their key, and no value.
	kindWithoutUser = 0x66
	// maxWithoutUser bounds the list that a search reads. With more such sessions, it soon meets some among its matches.
	maxWithoutUser = 16_384
	// maxWithoutUserLag bounds the recent writes that a reader indexes in memory. If the list lacks more, it is not used.
	maxWithoutUserLag = 2 * derived.DefaultStepBytes
)

// WithoutUserConsumer returns the consumer that lists the sessions without a user. Searches give the same results without it.
func WithoutUserConsumer() derived.Consumer {
	return derived.Consumer{
		Name: "sessions without a user", FirstKind: kindWithoutUser, LastKind: kindWithoutUser, Version: 1, Optional: true,
		Apply: listWithoutUser,
	}
}

func listWithoutUser(tx *derived.Tx, changes []derived.Change) error {
	for _, c := range changes {
		was, err := isSessionWithoutUser(c.Old)
		if err != nil {
			return err
		}
		is, err := isSessionWithoutUser(c.New)
		if err != nil {
			return err
		}
		if was == is {
			continue
		}
		key := binary.BigEndian.AppendUint64(nil, uint64(c.Position))
		if is {
			tx.Insert(kindWithoutUser, key, nil)
		} else {
			tx.Delete(kindWithoutUser, key)
		}
	}
	return nil
}

func isSessionWithoutUser(v *store.NodeVersion) (bool, error) {
	if v == nil || v.Type != sessionType {
		return false, nil
	}
	n, err := v.Node()
	if err != nil {
		return false, err
	}
	hasValue := func(key string) bool { return n.GetSession().GetMetadata()[key] != "" }
	return !slices.ContainsFunc(subject.UserKeys(), hasValue), nil
}

// excludesUsers reports whether a filter requires that no key names a user.
func excludesUsers(m selection.Metadata) bool {
	for _, key := range subject.UserKeys() {
		if value, has := m[key]; !has || value != "" {
			return false
		}
	}
	return true
}

// sessionsWithoutUser returns nil while the list is being built, and if it is too long.
func (x *index) sessionsWithoutUser() (map[graph.Position]bool, error) {
	rows, err := WithoutUserConsumer().RowsAt(x.tx.Snapshot(), x.tx.Tenant, maxWithoutUserLag)
	if err != nil || rows == nil {
		return nil, err
	}
	var listed []graph.Position
	err = rows.Scan(derived.Range{Kind: kindWithoutUser}, func(key, _ []byte) (bool, error) {
		listed = append(listed, graph.Position(binary.BigEndian.Uint64(key)))
		return len(listed) <= maxWithoutUser, nil
	})
	if err != nil || len(listed) > maxWithoutUser {
		return nil, err
	}
	sessions := make(map[graph.Position]bool, len(listed))
	for _, at := range listed {
		sessions[at] = true
	}
	return sessions, nil
}
