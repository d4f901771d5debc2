package fsm

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// Digest returns a digest of the replicated state: graph rows, counters, idempotency records, the event hash chain and
// settings. Replicas at the same revision have the same digest. It excludes the applied index and revisions, so it does
// not depend on how commands were grouped into entries (docs/internals/decisions.md, D16).
func Digest(s store.System) [32]byte {
	h := sha256.New()
	number := func(n uint64) { h.Write(binary.BigEndian.AppendUint64(nil, n)) }
	for _, word := range s.Digest {
		number(word)
	}
	h.Write(s.Chain[:])
	number(s.Events)
	number(s.EventRows)
	number(uint64(s.Instant))
	number(s.Position)
	number(s.Commands)
	number(uint64(s.Lineage))
	number(uint64(s.FeatureLevel))
	h.Write(s.Key[:])
	h.Write([]byte(s.ClusterID))
	return [32]byte(h.Sum(nil))
}
