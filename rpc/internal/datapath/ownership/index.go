package ownership

// This file maintains the subject index. It lists candidates only: the search decides from the records themselves.

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// The kinds of rows.
const (
	kindTerm    = 0x60 // node type, hash of a term, position
	kindSession = 0x61 // revision of the last change, position → hashes of the session's terms
)

// hashBytes is the length of the hash of a term. A collision only adds a candidate.
const hashBytes = 8

// The terms other than those of package subject.
const (
	// outsideTerm lists the scores and files that are in no session.
	outsideTerm = "outside sessions"
	// pieceTerm lists the waiting nodes that cannot be read alone.
	pieceTerm = "piece"
	// seriesTerm precedes the id of a rollover series.
	seriesTerm = "series "
	// maskedTerm precedes a metadata key whose value is masked. Its hash begins with it too, so the keys can be listed.
	maskedTerm = "mask"
)

// Consumer returns the subject index. A change to the terms of any record needs a new version.
func Consumer() derived.Consumer {
	return derived.Consumer{Name: "subjects", FirstKind: kindTerm, LastKind: kindSession, Version: 3, Optional: true, Apply: apply}
}

func apply(tx *derived.Tx, changes []derived.Change) error {
	for _, c := range changes {
		if err := unlist(tx, c.Old); err != nil {
			return fmt.Errorf("remove node %d: %w", c.Position, err)
		}
		if err := list(tx, c.New); err != nil {
			return fmt.Errorf("add node %d: %w", c.Position, err)
		}
	}
	return nil
}

// list adds the rows of a node, which may be nil.
func list(tx *derived.Tx, v *store.NodeVersion) error {
	if v == nil {
		return nil
	}
	hashes, err := hashesOf(tx, v)
	if err != nil {
		return err
	}
	for hash := range slices.Chunk(hashes, hashBytes) {
		tx.Insert(kindTerm, termKey(v, hash), nil)
	}
	if v.Type == stored.SessionType {
		tx.Insert(kindSession, sessionKey(v.Modified, v.Position), hashes)
	}
	return nil
}

// unlist removes the rows of a node, which may be nil.
func unlist(tx *derived.Tx, v *store.NodeVersion) (err error) {
	var hashes []byte
	switch {
	case v == nil:
	case v.Type == stored.SessionType: // its former digests are not part of the node
		key := sessionKey(v.Modified, v.Position)
		hashes, err = tx.Get(kindSession, key)
		tx.Delete(kindSession, key)
	default:
		hashes, err = hashesOf(tx, v)
	}
	for hash := range slices.Chunk(hashes, hashBytes) {
		tx.Delete(kindTerm, termKey(v, hash))
	}
	return err
}

// hashesOf returns the concatenated hashes of a node's terms.
func hashesOf(tx *derived.Tx, v *store.NodeVersion) (hashes []byte, err error) {
	var terms []string
	switch {
	case v.Type == stored.SessionType:
		terms, err = sessionTerms(tx, v)
	case v.Type == stored.PendingType:
		terms, err = waitingTerms(tx, v)
	case v.Session == 0 && mayBeMember(v.Type):
		terms = []string{outsideTerm}
	}
	slices.Sort(terms)
	for _, term := range slices.Compact(terms) {
		hashes = append(hashes, hashOf(term)...)
	}
	return hashes, err
}

// sessionTerms reads the digests from the session's state. They change only together with its node.
func sessionTerms(tx *derived.Tx, v *store.NodeVersion) ([]string, error) {
	n, err := v.Node()
	if err != nil {
		return nil, err
	}
	state, _, err := tx.View.Session(v.Position)
	if err != nil {
		return nil, err
	}
	terms := digesterOf(tx).Terms(n.GetSession().GetMetadata(), state.SubjectDigests)
	terms = append(terms, nearTerms(digesterOf(tx), n.GetSession().GetMetadata())...)
	if id := n.GetRecording().GetRollover().GetSeriesId(); id != "" {
		terms = append(terms, seriesTerm+id)
	}
	return terms, nil
}

func digesterOf(tx *derived.Tx) subject.Digester {
	return subject.Digester{Key: tx.Secret, Tenant: tx.Tenant}
}

func hashOf(term string) []byte {
	sum := sha256.Sum256([]byte(term))
	if strings.HasPrefix(term, maskedTerm) {
		copy(sum[:], maskedTerm)
	}
	return sum[:hashBytes]
}

func termKey(v *store.NodeVersion, hash []byte) []byte {
	return binary.BigEndian.AppendUint64(termPrefix(v.Type, hash), uint64(v.Position))
}

func termPrefix(t pb.NodeType, hash []byte) []byte { return append([]byte{byte(t)}, hash...) }

func sessionKey(modified graph.Revision, at graph.Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(modified)), uint64(at))
}

// mayBeMember reports whether a kind with subjects of its own also has records in sessions, which a walk would visit.
func mayBeMember(t pb.NodeType) bool { return t == stored.ScoreType || t == stored.MediaType }
