package graph

// This file stores and removes the remnants of archived sessions. Their content is opaque to apply.

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// RemnantsKey returns the lookup key of the blocks of a session's remnants.
func RemnantsKey(sessionID string) []byte {
	sum := sha256.Sum256([]byte("facts of " + sessionID))
	return sum[:LookupKeyBytes]
}

// RemnantsTermKey returns the lookup key of the blocks that have a term. The store compresses the common prefix away.
func RemnantsTermKey(term uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte("facts term: "), term)
}

func remnantsKeys(f *pb.ArchivedFacts) [][]byte {
	keys := [][]byte{RemnantsKey(f.SessionId)}
	for _, term := range slices.Compact(slices.Sorted(slices.Values(f.Terms))) {
		keys = append(keys, RemnantsTermKey(term))
	}
	return keys
}

// eachRemnants visits the blocks of a session, the last one first, until visit returns false.
func (c *Change) eachRemnants(sessionID string, visit func(NodeRecord, *pb.ArchivedFacts) bool) error {
	var positions []Position
	for at, err := range c.Tx.Lookup(0, RemnantsKey(sessionID)) {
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

// KeepRemnants stores blocks of the remnants of a session. If the session is not evicted yet, it takes that step too, so that no
// state lacks both the records and their remnants. Otherwise the archival state stays as it is.
func (c *Change) KeepRemnants(a *logpb.ArchiveState, blocks []*pb.ArchivedFacts) error {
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
		err = c.appendRemnants(s, blocks[i])
	}
	return err
}

// appendRemnants stores the next block of a session. A first block replaces what an interrupted attempt has left.
func (c *Change) appendRemnants(s nodeRef, f *pb.ArchivedFacts) error {
	if f.GetSessionId() != s.id || f.Index >= f.Count {
		return invalid("facts", "must name the session, and have an index below their count")
	}
	var err error
	follows := f.Index == 0
	if follows {
		err = c.dropRemnants(s.id)
	} else {
		err = c.eachRemnants(s.id, func(_ NodeRecord, last *pb.ArchivedFacts) bool {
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

// dropRemnants removes the blocks of a session. Those beyond the budget of one command get tombstones.
func (c *Change) dropRemnants(sessionID string) error {
	left := MaxRowsPerApply
	return c.eachRemnants(sessionID, func(rec NodeRecord, f *pb.ArchivedFacts) bool {
		if left > 0 {
			c.Tx.RemoveNode(rec)
		} else {
			c.Tx.PutTombstone(Tombstone{Position: rec.Position})
		}
		left -= rowsOf(rec) + len(f.Terms)
		return true
	})
}
