// Package subject finds the records of a person: those that were written with a given metadata entry, whatever plugins
// did to it. It compares keyed digests that are taken before plugins run, and knows neither plugins nor the log.
package subject

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The stored form of graph.SessionRecord.SubjectDigests is a format byte and then, for each metadata entry that was
// sent but is not stored, a digest of its key followed by a digest of its key and value. Plugins changed or removed such
// an entry, or its key already had another value. The format byte alone means that there is none.
const (
	format      = 1
	keyBytes    = 8
	digestBytes = keyBytes + 16
)

// A Digester computes keyed digests of caller-supplied text. A digest taken before plugins run lets a later request
// match that text although only a masked form is stored. All nodes, and clusters restored from their backups, compute
// the same digests; different tenants never do.
type Digester struct {
	// Key is the cluster's secret, store.System.Key.
	Key    [32]byte
	Tenant graph.Tenant
}

// Sum returns the HMAC-SHA-256 of parts. Each use has its own domain. Digests are stored, so neither a domain nor this
// encoding may change.
func (d Digester) Sum(domain string, parts ...string) []byte {
	text := binary.BigEndian.AppendUint32([]byte("digest "+domain+"\x00"), uint32(d.Tenant))
	for _, part := range parts {
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	mac := hmac.New(sha256.New, d.Key[:])
	mac.Write(text)
	return mac.Sum(nil)
}

// Digest returns the digest of one metadata entry.
func (d Digester) Digest(key, value string) string {
	return string(d.Sum("subject key", key)[:keyBytes]) + string(d.Sum("subject", key, value)[:digestBytes-keyBytes])
}

// Changed returns the stored form for a session with the metadata that the caller sent and that plugins left.
func (d Digester) Changed(sent, stored map[string]string) []byte {
	all := []byte{format}
	for _, key := range slices.Sorted(maps.Keys(sent)) {
		if value, kept := stored[key]; !kept || value != sent[key] {
			all = append(all, d.Digest(key, sent[key])...)
		}
	}
	return all
}

// Each yields the digests in the stored form.
func Each(stored string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for at := 1; at+digestBytes <= len(stored); at += digestBytes {
			if !yield(stored[at : at+digestBytes]) {
				return
			}
		}
	}
}

// Of returns the digests of all the metadata entries by which an erasure finds a session or a memory. A memory that is
// derived from it keeps them, so an erasure by subject finds that memory even after its source was deleted.
func (d Digester) Of(v graph.View, n stored.Node) (digests [][]byte, err error) {
	metadata := graph.OriginOf(n.Node).GetMetadata()
	if session := n.GetSession(); session != nil {
		var state graph.SessionRecord
		state, _, err = v.Session(n.Record.Position)
		metadata = session.Metadata
		for digest := range Each(state.SubjectDigests) {
			digests = append(digests, []byte(digest))
		}
	}
	return slices.Concat(digests, d.Dropped(metadata, nil), n.GetRecording().GetSubjectDigests()), err
}

// Dropped returns the digests of the entries that one metadata has and a later one lacks.
func (d Digester) Dropped(before, after map[string]string) (digests [][]byte) {
	for digest := range Each(string(d.Changed(before, after))) {
		digests = append(digests, []byte(digest))
	}
	return digests
}
