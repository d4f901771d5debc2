package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// ErrDamaged is wrapped by every error about corrupt stored data.
var ErrDamaged = storefs.ErrDamaged

// ErrVersion is wrapped by errors about bytes that a newer version wrote.
var ErrVersion = storefs.ErrVersion

// ErrClosed is wrapped by errors from operations on a closed store.
var ErrClosed = errors.New("store is closed")

// EventKey identifies an event and orders it in the feed.
type EventKey struct {
	Revision graph.Revision
	Ordinal  uint32 // within the revision
}

// Less reports whether k comes before other.
func (k EventKey) Less(other EventKey) bool {
	return k.Revision < other.Revision || k.Revision == other.Revision && k.Ordinal < other.Ordinal
}

// System is the system row: a replica's metadata outside the graph. It is stored with every batch.
type System struct {
	// Applied and Term are the index and term of the last applied log entry.
	Applied, Term uint64
	// ConfigIndex and Config are the index and the encoding of the last committed Raft configuration.
	ConfigIndex uint64
	Config      []byte
	// Lineage is the cluster epoch, which changes with each restore or recovery. A revision is a log index plus Base
	// (docs/internals/decisions.md, D5).
	Lineage uint32
	Base    uint64
	// ClusterID is a UUID string. Key is the secret for event digests, fingerprints and page tokens.
	ClusterID    string
	Key          [32]byte
	FeatureLevel uint32
	// Instant is the commit timestamp of the last command, in Unix nanoseconds.
	Instant int64
	// Position is the last allocated record sequence number.
	Position uint64
	// Commands counts the applied commands, including refused ones.
	Commands uint64
	// Digest is the sum modulo 2^256 of the hashes of the covered rows, least significant word first. Commit updates
	// it.
	Digest [4]uint64
	// Chain is the head of the event hash chain.
	Chain [32]byte
	// Events counts all events ever appended, and EventRows those still retained. The store maintains both.
	Events, EventRows uint64
	// LastEvent is the newest event, and Trimmed the newest trimmed one; zero means none. The store maintains both.
	LastEvent, Trimmed EventKey
}

const systemFormat = 1

func (s *System) encode() []byte {
	b := make([]byte, 0, 256+len(s.Config)+len(s.ClusterID))
	b = append(b, systemFormat)
	for _, v := range []uint64{s.Applied, s.Term, s.ConfigIndex} {
		b = binary.AppendUvarint(b, v)
	}
	b = appendBytes(b, s.Config)
	b = binary.AppendUvarint(b, uint64(s.Lineage))
	b = binary.AppendUvarint(b, s.Base)
	b = appendBytes(b, []byte(s.ClusterID))
	b = append(b, s.Key[:]...)
	b = binary.AppendUvarint(b, uint64(s.FeatureLevel))
	b = binary.AppendVarint(b, s.Instant)
	b = binary.AppendUvarint(b, s.Position)
	b = binary.AppendUvarint(b, s.Commands)
	for _, limb := range s.Digest {
		b = be64(b, limb)
	}
	b = append(b, s.Chain[:]...)
	b = binary.AppendUvarint(b, s.Events)
	b = binary.AppendUvarint(b, s.EventRows)
	b = appendEventKey(b, s.LastEvent)
	return appendEventKey(b, s.Trimmed)
}

func decodeSystem(b []byte) (System, error) {
	p := parser{b: b}
	var s System
	p.format(systemFormat)
	s.Applied = p.uvarint()
	s.Term = p.uvarint()
	s.ConfigIndex = p.uvarint()
	s.Config = append([]byte(nil), p.bytes()...)
	s.Lineage = p.uint32()
	s.Base = p.uvarint()
	s.ClusterID = string(p.bytes())
	copy(s.Key[:], p.take(len(s.Key)))
	s.FeatureLevel = p.uint32()
	s.Instant = p.varint()
	s.Position, s.Commands = p.uvarint(), p.uvarint()
	for i := range s.Digest {
		s.Digest[i] = p.be64()
	}
	copy(s.Chain[:], p.take(len(s.Chain)))
	s.Events, s.EventRows = p.uvarint(), p.uvarint()
	s.LastEvent, s.Trimmed = p.eventKey(), p.eventKey()
	p.end()
	if p.err != nil {
		return System{}, fmt.Errorf("%s: %w", Describe(systemKey), p.err)
	}
	return s, nil
}

// readSystem reads the system row. It returns the zero System if there is none.
func readSystem(r reader) (System, error) {
	b, ok, err := r.get(systemKey)
	if err != nil {
		return System{}, fmt.Errorf("%s: %w", Describe(systemKey), err)
	}
	if !ok {
		return System{}, nil
	}
	return decodeSystem(b)
}

// systemOf reads an engine's current system row.
func systemOf(e engine) (sys System, err error) {
	rows := e.live()
	defer func() { err = errors.Join(err, rows.close()) }()
	return readSystem(rows)
}
