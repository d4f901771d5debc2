package erase

// This file maintains the event index. It cuts a tenant's feed into blocks of revisions, and lists the blocks of each
// session. Like the headers of the feed, its rows hold only numbers, and last as long as the events. A record
// outside sessions is listed like a session, under its recordNumber.

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// The kinds of rows. Keys and values are lists of numbers.
const (
	kindProgress     = 0x68 // → last indexed revision, the cluster's event count at which the next block is due
	kindBlock        = 0x69 // last revision → sessions
	kindSessionBlock = 0x6a // session, last revision → first revision
)

const (
	// blockEvents is the number of events after which a block ends with the current revision.
	blockEvents = 4096
	// changesPerBlock bounds a step. A change has few events, so the index catches up with the feed.
	changesPerBlock = 128
)

// EventIndex returns the consumer that maintains the event index.
func EventIndex() derived.Consumer {
	return derived.Consumer{Name: "events", FirstKind: kindProgress, LastKind: kindSessionBlock, Version: 1, Optional: true, Apply: followFeed}
}

// followFeed indexes the next events, and removes the blocks of trimmed ones.
func followFeed(tx *derived.Tx, changes []derived.Change) error {
	tenant, err := tx.Snapshot().Tenant(tx.Tenant)
	if err != nil {
		return err
	}
	if tenant.GetState() >= logpb.TenantState_TENANT_STATE_DELETING {
		tx.Delete(kindProgress, nil)
		return removeBlocks(tx, math.MaxUint64)
	}
	system := tx.Snapshot().System()
	indexed, due, err := readProgress(tx)
	if err != nil || system.Events < due {
		return err
	}
	for range 1 + len(changes)/changesPerBlock {
		var more bool
		indexed, more, err = addBlock(tx, indexed)
		if err != nil {
			return err
		}
		if !more {
			due = system.Events + blockEvents
			break
		}
	}
	tx.Set(kindProgress, nil, numbers(uint64(indexed), due))
	return removeBlocks(tx, system.Trimmed.Revision)
}

func readProgress(tx *derived.Tx) (indexed graph.Revision, due uint64, _ error) {
	value, err := tx.Get(kindProgress, nil)
	if err != nil || value == nil {
		return 0, blockEvents, err
	}
	return graph.Revision(numberAt(value, 0)), numberAt(value, 1), nil
}

// addBlock indexes the block after a revision. It returns the block's last revision, and whether events follow it.
func addBlock(tx *derived.Tx, after graph.Revision) (last graph.Revision, more bool, _ error) {
	last = after
	sessions := map[uint64]bool{}
	events := 0
	for event, err := range tx.Snapshot().EventsFunc(tx.Tenant, store.EventKey{Revision: after, Ordinal: math.MaxUint32}, isNoSession) {
		if err != nil {
			return 0, false, err
		}
		if events >= blockEvents && event.Key.Revision > last {
			more = true
			break
		}
		events++
		last = event.Key.Revision
		sessions[uint64(event.Session)] = true
		e, err := recordEvent(event)
		if err != nil {
			return 0, false, err
		}
		if e != nil {
			sessions[uint64(recordNumber(e.NodeId))] = true
		}
	}
	delete(sessions, 0)
	for session := range sessions {
		tx.Insert(kindSessionBlock, numbers(session, uint64(last)), numbers(uint64(after+1)))
	}
	if len(sessions) > 0 {
		tx.Insert(kindBlock, numbers(uint64(last)), numbers(slices.Sorted(maps.Keys(sessions))...))
	}
	return last, more, nil
}

// removeBlocks removes the blocks that end before a revision.
func removeBlocks(tx *derived.Tx, before graph.Revision) error {
	blocks := map[uint64][]byte{}
	err := tx.Scan(derived.Range{Kind: kindBlock, To: numbers(uint64(before))}, func(key, sessions []byte) (bool, error) {
		blocks[numberAt(key, 0)] = slices.Clone(sessions)
		return true, nil
	})
	for last, sessions := range blocks {
		tx.Delete(kindBlock, numbers(last))
		for session := range slices.Chunk(sessions, 8) {
			tx.Delete(kindSessionBlock, numbers(numberAt(session, 0), last))
		}
	}
	return err
}

// revisionsOf returns, in order, ranges of revisions that hold all events of some sessions. None of those events may be
// older than since. The last range covers the revisions that are not indexed yet.
func revisionsOf(rows *store.Store, t graph.Tenant, sessions map[graph.Position]bool, since graph.Revision) ([]fsm.Revisions, error) {
	snap := rows.Snapshot()
	defer snap.Close()
	tail := fsm.Revisions{First: since, Last: math.MaxUint64}
	tx, err := EventIndex().StoredRows(snap, t)
	if err != nil || tx == nil {
		return []fsm.Revisions{tail}, err
	}
	lastOf := map[graph.Revision]graph.Revision{}
	for session := range sessions {
		err := tx.Scan(derived.Range{Kind: kindSessionBlock, Prefix: numbers(uint64(session))}, func(key, value []byte) (bool, error) {
			lastOf[graph.Revision(numberAt(value, 0))] = graph.Revision(numberAt(key, 1))
			return true, nil
		})
		if err != nil {
			return nil, err
		}
	}
	var ranges []fsm.Revisions
	for _, first := range slices.Sorted(maps.Keys(lastOf)) {
		ranges = append(ranges, fsm.Revisions{First: first, Last: lastOf[first]})
	}
	indexed, _, err := readProgress(tx)
	tail.First = max(since, indexed+1)
	return append(ranges, tail), err
}

func numbers(list ...uint64) (encoded []byte) {
	for _, n := range list {
		encoded = binary.BigEndian.AppendUint64(encoded, n)
	}
	return encoded
}

func numberAt(encoded []byte, i int) uint64 { return binary.BigEndian.Uint64(encoded[8*i:]) }
