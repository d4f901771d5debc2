package graph

// This file stores and removes the facts of archived sessions. Their content is opaque to apply.

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// FactsKey returns the lookup key of the blocks of a session's facts.
func FactsKey(sessionID string) []byte {
	sum := sha256.Sum256([]byte("facts of " + sessionID))
	return sum[:LookupKeyBytes]
}

// FactsTermKey returns the lookup key of the blocks that have a term. The store compresses the common prefix away.
func FactsTermKey(term uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte("facts term: "), term)
}

func factsKeys(f *pb.ArchivedFacts) [][]byte {
	keys := [][]byte{FactsKey(f.SessionId)}
	for _, term := range slices.Compact(slices.Sorted(slices.Values(f.Terms))) {
		keys = append(keys, FactsTermKey(term))
	}
	return keys
}

// eachFacts visits the blocks of a session, the last one first, until visit returns false.
func (c *Change) eachFacts(sessionID string, visit func(NodeRecord, *pb.ArchivedFacts) bool) error {
	var positions []Position
	for at, err := range c.Tx.Lookup(0, FactsKey(sessionID)) {
		if err != nil {
			return err
		}
		positions = append(positions, at)
	}
	for _, at := range positions {
		rec, _, err := c.Tx.NodeAt(at)
		if err != nil {
			return err
		}
		n, err := rec.Node()
		if err != nil {
			return err
		}
		if f := n.GetRecording().GetArchivedFacts(); f.GetSessionId() == sessionID && !visit(rec, f) {
			break
		}
	}
	return nil
}

// KeepFacts stores blocks of the facts of a session. If the session is not evicted yet, it takes that step too, so that no
// state lacks both the records and their facts. Otherwise the archival state stays as it is.
func (c *Change) KeepFacts(a *logpb.ArchiveState, blocks []*pb.ArchivedFacts) error {
	if a.GetStep() != removed {
		return invalid("facts", "need the step %v", removed)
	}
	s, _, err := c.findSession(a.SessionId)
	if err != nil {
		return err
	}
	prev, err := c.Tx.Archive(s.rec.Position)
	switch {
	case err != nil:
	case prev.GetStep() != removed:
		err = c.SetArchive(a)
	case prev.ArchiveId != a.ArchiveId:
		err = archiveChanged(s)
	}
	for i := 0; i < len(blocks) && err == nil; i++ {
		err = c.appendFacts(s, blocks[i])
	}
	return err
}

// appendFacts stores the next block of a session. A first block replaces what an interrupted attempt has left.
func (c *Change) appendFacts(s nodeRef, f *pb.ArchivedFacts) error {
	if f.GetSessionId() != s.id || f.Index >= f.Count {
		return invalid("facts", "must name the session, and have an index below their count")
	}
	var err error
	follows := f.Index == 0
	if follows {
		err = c.dropFacts(s.id)
	} else {
		err = c.eachFacts(s.id, func(_ NodeRecord, last *pb.ArchivedFacts) bool {
			follows = last.Checksum == f.Checksum && last.Index+1 == f.Index
			return false
		})
	}
	if err != nil {
		return err
	}
	if !follows {
		return archiveChanged(s)
	}
	n := &pb.Node{Id: c.NewID(), Type: archivedFacts, Recording: &pb.Recording{Kind: &pb.Recording_ArchivedFacts{ArchivedFacts: f}}}
	c.stamp(n)
	c.putNode(n, 0)
	return nil
}

// dropFacts removes the blocks of a session. Those beyond the budget of one command get tombstones.
func (c *Change) dropFacts(sessionID string) error {
	left := MaxRowsPerApply
	return c.eachFacts(sessionID, func(rec NodeRecord, f *pb.ArchivedFacts) bool {
		if left > 0 {
			c.Tx.RemoveNode(rec)
		} else {
			c.Tx.PutTombstone(Tombstone{Position: rec.Position})
		}
		left -= rowsOf(rec) + len(f.Terms)
		return true
	})
}
