package rpc

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A digester computes keyed digests of caller-supplied text. A digest taken before plugins run lets a later request
// match that text although only a masked form is stored. All nodes, and clusters restored from their backups, compute
// the same digests; different tenants never do.
type digester struct {
	// key is the cluster's secret, store.System.Key.
	key    [32]byte
	tenant graph.Tenant
}

// sum returns the HMAC-SHA-256 of parts. Each use has its own domain. Digests are stored, so neither a domain nor this
// encoding may change.
func (d digester) sum(domain string, parts ...string) []byte {
	text := binary.BigEndian.AppendUint32([]byte("digest "+domain+"\x00"), uint32(d.tenant))
	for _, part := range parts {
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	mac := hmac.New(sha256.New, d.key[:])
	mac.Write(text)
	return mac.Sum(nil)
}
