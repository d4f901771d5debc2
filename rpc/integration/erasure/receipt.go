package erasure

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

// A Receipt says what was erased, and when each member had dropped it. It has no personal data: what was asked for is in it as a salted hash.
type Receipt struct {
	Version int    `json:"version"`
	Erasure string `json:"erasure"`
	Cluster string `json:"cluster"`
	// Lineage is that of the graph, which is another one after a restore from a backup, and Revision what it had reached.
	Lineage  string `json:"lineage"`
	Revision uint64 `json:"revision"`
	// BeganAt is the revision at the start: what was made later is not erased.
	BeganAt uint64 `json:"began_at_revision"`
	// Subject is SHA-256 of salt and of what was asked for, see [Subject].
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
	// AllDeleted says that everything was erased that had been deleted before, whosever it was.
	AllDeleted bool `json:"all_deleted,omitempty"`
	// Sessions are the ids of those that were erased, with so many nodes and edges.
	Sessions []string `json:"sessions"`
	Nodes    int64    `json:"nodes"`
	Edges    int64    `json:"edges"`
	// Memories is how many memories were derived from them or named the subject, at the start.
	Memories int64     `json:"memories,omitempty"`
	Started  time.Time `json:"started"`
	// Finished is zero in the order that lies with the backups until there is a receipt.
	Finished     time.Time `json:"finished"`
	DigestBefore []byte    `json:"digest_before"`
	DigestAfter  []byte    `json:"digest_after"`
	Members      []Purged  `json:"members"`
	// Backups are those of the schedule that were taken while the sessions existed. Others the cluster does not know.
	Backups []string `json:"backups_that_still_have_it"`
	// Elsewhere lists the external systems that received the sessions and accept no deletions: a registry, the
	// observatory.
	Elsewhere []string `json:"to_be_erased_elsewhere"`
}

// Began is the revision at which the erasure started, if known. Older receipts have only the final revision.
func (r *Receipt) Began() uint64 { return cmp.Or(r.BeganAt, r.Revision) }

// Purged is when a member had dropped all bytes.
type Purged struct {
	Node string    `json:"node"`
	At   time.Time `json:"at"`
}

// The versions of receipts. That of a tenant other than `default` has its own, so that a release without tenants refuses
// it instead of erasing the sessions of `default` that have the same ids.
const (
	receiptVersion       = 1
	tenantReceiptVersion = 2
)

// A Signed is a receipt as it is handed out, with a signature by the key of the cluster.
type Signed struct {
	Receipt   json.RawMessage `json:"receipt"`
	Signature []byte          `json:"ed25519_signature"`
	PublicKey []byte          `json:"ed25519_public_key"`
}

// Subject is how receipts have what was asked for.
func Subject(salt []byte, asked string) []byte {
	h := sha256.Sum256(append(append([]byte(nil), salt...), asked...))
	return h[:]
}

// Key is the key of a cluster that receipts are signed with. It follows from the secret of its state, so all members have it, and a restored backup too.
func Key(clusterSecret []byte) ed25519.PrivateKey {
	mac := hmac.New(sha256.New, clusterSecret)
	mac.Write([]byte("receipts of erasures"))
	return ed25519.NewKeyFromSeed(mac.Sum(nil))
}

// PublicKey is what receipts of a cluster are verified with.
func PublicKey(clusterSecret []byte) []byte { return Key(clusterSecret).Public().(ed25519.PublicKey) }

// ErrReceipt says that a receipt is not what a cluster has signed.
var ErrReceipt = errors.New("not a receipt signed by a cluster")

// Open reads a signed receipt and holds it against its signature. Whose key that is, the caller must know.
func Open(text []byte) (Receipt, Signed, error) {
	var s Signed
	var r Receipt
	if err := json.Unmarshal(text, &s); err != nil {
		return r, s, fmt.Errorf("%w: %w", ErrReceipt, err)
	}
	var compact bytes.Buffer // a JSON formatter may have indented the file
	if json.Compact(&compact, s.Receipt) == nil {
		s.Receipt = compact.Bytes()
	}
	if len(s.PublicKey) != ed25519.PublicKeySize || !ed25519.Verify(s.PublicKey, s.Receipt, s.Signature) {
		return r, s, fmt.Errorf("%w: its signature is invalid", ErrReceipt)
	}
	if err := json.Unmarshal(s.Receipt, &r); err != nil {
		return r, s, fmt.Errorf("%w: %w", ErrReceipt, err)
	}
	if r.Version != receiptVersion && r.Version != tenantReceiptVersion {
		return r, s, fmt.Errorf("receipt has version %d, this release supports %d and %d", r.Version, receiptVersion, tenantReceiptVersion)
	}
	return r, s, nil
}
