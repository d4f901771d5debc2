// Package receipt is the format of an erasure's receipt, which the server signs and the commands verify.
//
// A receipt holds no personal data. The package does not depend on the graph or the server.
package receipt

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// A Receipt records what was erased, and when each member purged it. It holds no personal data: the subject appears
// only as a salted hash.
type Receipt struct {
	Version int    `json:"version"`
	Erasure string `json:"erasure"`
	Cluster string `json:"cluster"`
	// Lineage is the graph's cluster epoch, which changes with a restore from backup. Revision is the revision that the
	// graph had reached.
	Lineage  string `json:"lineage"`
	Revision uint64 `json:"revision"`
	// BeganAt is the revision at the start. Records created later are not erased.
	BeganAt uint64 `json:"began_at_revision"`
	// Subject is the SHA-256 of the salt and the requested subject; see [Subject].
	Subject []byte `json:"subject_sha256"`
	Salt    []byte `json:"salt"`
	// MaskedSubject is SHA-256 of salt and of the subject's keyed digest. A restored cluster finds by it the sessions
	// whose metadata a plugin changed.
	MaskedSubject []byte `json:"masked_subject_sha256,omitempty"`
	// Unmatched is set if some sessions could not be compared with the subject, and were not erased.
	Unmatched *Unmatched `json:"unmatched,omitempty"`
	Marks
	Sharing
	// Tenant and TenantID are absent for `default`. TenantDeleted means that the whole tenant was erased; Sessions is
	// then empty, and TenantSessions is their number.
	Tenant         string `json:"tenant,omitempty"`
	TenantID       uint32 `json:"tenant_id,omitempty"`
	TenantDeleted  bool   `json:"tenant_deleted,omitempty"`
	TenantSessions int64  `json:"tenant_sessions,omitempty"`
	// AllDeleted means that all previously deleted data was erased, regardless of its subject.
	AllDeleted bool `json:"all_deleted,omitempty"`
	// Sessions are the ids of the erased sessions. Nodes and Edges count their records.
	Sessions []string `json:"sessions"`
	Nodes    int64    `json:"nodes"`
	Edges    int64    `json:"edges"`
	// Memories is how many memories were derived from them or named the subject, at the start.
	Memories int64     `json:"memories,omitempty"`
	Started  time.Time `json:"started"`
	// Finished is zero in the provisional copy that the backup repository holds until the erasure is done.
	Finished     time.Time `json:"finished"`
	DigestBefore []byte    `json:"digest_before"`
	DigestAfter  []byte    `json:"digest_after"`
	Members      []Purged  `json:"members"`
	// Backups lists the scheduled backups that were taken while the sessions existed. The cluster knows of no others.
	Backups []string `json:"backups_that_still_have_it"`
	// Elsewhere lists the external systems that received the sessions and accept no deletions: a registry, the
	// observatory.
	Elsewhere []string `json:"to_be_erased_elsewhere"`
}

// Began is the revision at which the erasure started, if known. Older receipts have only the final revision.
func (r *Receipt) Began() uint64 { return cmp.Or(r.BeganAt, r.Revision) }

// Purged records when a member finished its purge.
type Purged struct {
	Node string    `json:"node"`
	At   time.Time `json:"at"`
}

// The versions of receipts. That of a tenant other than `default` has its own, so that a release without tenants refuses
// it instead of erasing the sessions of `default` that have the same ids.
const (
	Version       = 1
	TenantVersion = 2
)

// A Signed is a receipt as clients receive it, signed with the cluster's key.
type Signed struct {
	Receipt   json.RawMessage `json:"receipt"`
	Signature []byte          `json:"ed25519_signature"`
	PublicKey []byte          `json:"ed25519_public_key"`
}

// Subject returns the salted hash under which a receipt records its subject.
func Subject(salt []byte, asked string) []byte {
	h := sha256.Sum256(append(append([]byte(nil), salt...), asked...))
	return h[:]
}

// Key returns the key with which a cluster signs receipts. It is derived from the secret in the replicated state, so
// all members and restored backups have it.
func Key(clusterSecret []byte) ed25519.PrivateKey {
	mac := hmac.New(sha256.New, clusterSecret)
	mac.Write([]byte("receipts of erasures"))
	return ed25519.NewKeyFromSeed(mac.Sum(nil))
}

// PublicKey returns the key that verifies a cluster's receipts.
func PublicKey(clusterSecret []byte) []byte { return Key(clusterSecret).Public().(ed25519.PublicKey) }

// ErrUnsigned means that a receipt does not match its signature.
var ErrUnsigned = errors.New("not a receipt signed by a cluster")

// Open parses a signed receipt and verifies its signature. The caller must check that the key is the expected one.
func Open(text []byte) (Receipt, Signed, error) {
	var s Signed
	var r Receipt
	if err := json.Unmarshal(text, &s); err != nil {
		return r, s, fmt.Errorf("%w: %w", ErrUnsigned, err)
	}
	var compact bytes.Buffer // a JSON formatter may have indented the file
	if json.Compact(&compact, s.Receipt) == nil {
		s.Receipt = compact.Bytes()
	}
	if len(s.PublicKey) != ed25519.PublicKeySize || !ed25519.Verify(s.PublicKey, s.Receipt, s.Signature) {
		return r, s, fmt.Errorf("%w: its signature is invalid", ErrUnsigned)
	}
	if err := json.Unmarshal(s.Receipt, &r); err != nil {
		return r, s, fmt.Errorf("%w: %w", ErrUnsigned, err)
	}
	if r.Version != Version && r.Version != TenantVersion {
		return r, s, fmt.Errorf("receipt has version %d, this release supports %d and %d", r.Version, Version, TenantVersion)
	}
	return r, s, nil
}
