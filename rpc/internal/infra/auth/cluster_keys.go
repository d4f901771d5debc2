package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A key of the cluster is `mgk_<id>_<secret>`, both in hexadecimal. The prefix lets secret scanners find it.
const (
	keyPrefix      = "mgk_"
	keyIDPrefix    = "key-"
	keyIDBytes     = 8
	keySecretBytes = 32
)

// A KeyStore is this node's replica of the keys of the cluster.
type KeyStore interface {
	// Key returns the row of a key, or nil. The caller must not modify it.
	Key(id string) (*logpb.APIKey, error)
	// Sync waits until the replica has every key whose creation was acknowledged.
	Sync(ctx context.Context) error
}

// NewKey generates a key, and returns it with its public id and the hash to store.
func NewKey() (key, id string, hash []byte) {
	var random [keyIDBytes + keySecretBytes]byte
	_, _ = rand.Read(random[:]) // it never fails
	public := hex.EncodeToString(random[:keyIDBytes])
	key = keyPrefix + public + "_" + hex.EncodeToString(random[keyIDBytes:])
	sum := sha256.Sum256([]byte(key))
	return key, keyIDPrefix + public, sum[:]
}

// KeyID returns the public id of a text that has the form of a key.
func KeyID(key string) (id string, ok bool) {
	rest, ok := strings.CutPrefix(key, keyPrefix)
	public, secret, _ := strings.Cut(rest, "_")
	if !ok || len(public) != 2*keyIDBytes || len(secret) != 2*keySecretBytes {
		return "", false
	}
	return keyIDPrefix + public, true
}

// IsKeyID reports whether a text has the form of a public id.
func IsKeyID(id string) bool {
	public, ok := strings.CutPrefix(id, keyIDPrefix)
	return ok && len(public) == 2*keyIDBytes && strings.Trim(public, "0123456789abcdef") == ""
}

// KeyActive is the state of a key that works.
const KeyActive = "active"

// KeyState returns "active", "revoked" or "expired". A key without a row is revoked.
func KeyState(k *logpb.APIKey, now time.Time) string {
	switch {
	case k == nil || k.Revoked != 0:
		return "revoked"
	case k.Expires != 0 && k.Expires <= now.UnixNano():
		return "expired"
	}
	return KeyActive
}

// byClusterKey does the same work, and returns the same error, for an unknown id and for a wrong secret.
func (a *Authenticator) byClusterKey(ctx context.Context, id, key string) (Credential, error) {
	hash := sha256.Sum256([]byte(key))
	row, err := a.findKey(ctx, id, hash)
	if err != nil {
		return Credential{}, err
	}
	if row == nil {
		return Credential{}, &Error{}
	}
	identity := Identity{CredentialID: id, Role: Role(row.Role), TenantID: graph.Tenant(row.Tenant)}
	c := Credential{Identity: identity, Check: func() error {
		row, err := a.config.Keys.Key(id)
		if state := KeyState(row, a.config.Now()); err == nil && state != KeyActive {
			return &Error{Cause: "key " + id + " is " + state}
		}
		return err
	}}
	if err := c.Check(); err != nil {
		return Credential{Identity: Identity{CredentialID: id, TenantID: c.TenantID}}, err // for the audit log and senders
	}
	if row.Expires != 0 {
		a.uses.note(id, a.config.Now())
	}
	return c, nil
}

// findKey is matchingKey, and tries again after a read index: this node may not have applied the key's creation yet.
func (a *Authenticator) findKey(ctx context.Context, id string, hash [sha256.Size]byte) (*logpb.APIKey, error) {
	row, err := a.matchingKey(id, hash)
	if err != nil || row != nil {
		return row, err
	}
	if err := a.config.Keys.Sync(ctx); err != nil {
		return nil, err
	}
	return a.matchingKey(id, hash)
}

// matchingKey returns the row with this id and hash, or nil.
func (a *Authenticator) matchingKey(id string, hash [sha256.Size]byte) (*logpb.APIKey, error) {
	row, err := a.config.Keys.Key(id)
	var stored [sha256.Size]byte
	copy(stored[:], row.GetHash())
	if subtle.ConstantTimeCompare(stored[:], hash[:]) != 1 {
		return nil, err
	}
	return row, err
}
