package auth

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	maxStaticKeys     = 100
	maxStaticKeyBytes = 1024
	// A shorter static key is accepted with a warning.
	strongKeyBytes = 16
	reloadInterval = time.Second
	// staticIDIterations slows down guessing a weak key from its id, which every reader can see.
	staticIDIterations = 20_000
)

// staticKeys are the operator keys of the configuration. Only their hashes are kept.
type staticKeys struct {
	config Config
	keys   atomic.Pointer[[]staticKey]

	reloading sync.Mutex
	loaded    time.Time // guarded by reloading
	lastError string    // guarded by reloading
}

type staticKey struct {
	id   string
	hash [sha256.Size]byte
}

func newStaticKeys(c Config) (*staticKeys, error) {
	s := &staticKeys{config: c, loaded: c.Now()}
	s.keys.Store(&[]staticKey{})
	return s, s.load()
}

// CheckStaticKeys returns an error if the keys exceed a limit, or if one cannot be sent in a header.
func CheckStaticKeys(keys []string) error {
	if len(keys) > maxStaticKeys {
		return fmt.Errorf("there are %d static API keys, the limit is %d", len(keys), maxStaticKeys)
	}
	for i, key := range keys {
		if id, ok := KeyID(key); ok { // as a static key it would be an operator, even after its revocation
			return fmt.Errorf("static API key %d is %s, a key of the cluster; generate a static key with `memory-graph key generate`", i+1, id)
		}
		isNotVisibleASCII := func(r rune) bool { return r <= ' ' || r > '~' }
		if key == "" || len(key) > maxStaticKeyBytes || strings.ContainsFunc(key, isNotVisibleASCII) {
			return fmt.Errorf("static API key %d must be 1 to %d printable ASCII characters without spaces", i+1, maxStaticKeyBytes)
		}
	}
	return nil
}

func (s *staticKeys) load() error {
	texts, err := s.config.StaticKeys()
	if err != nil {
		return err
	}
	if err := CheckStaticKeys(texts); err != nil {
		return err
	}
	keys := make([]staticKey, len(texts))
	for i, text := range texts {
		hash := sha256.Sum256([]byte(text))
		keys[i].id = s.find(hash)
		if keys[i].id == "" {
			id, err := pbkdf2.Key(sha256.New, text, []byte("memory-graph static key id"), staticIDIterations, 16)
			if err != nil {
				return fmt.Errorf("derive the id of a static API key: %w", err)
			}
			keys[i].id = "static-" + hex.EncodeToString(id[:4])
			if len(text) < strongKeyBytes {
				s.config.Logger.Warn("a static API key is short enough to be guessed", "credential", keys[i].id, "recommended_length", 32)
			}
		}
		keys[i].hash = hash
	}
	s.keys.Store(&keys)
	return nil
}

// reloadIfDue reads the keys again. If that fails, the previous keys stay in use.
func (s *staticKeys) reloadIfDue() {
	if !s.reloading.TryLock() {
		return
	}
	defer s.reloading.Unlock()
	now := s.config.Now()
	if now.Sub(s.loaded).Abs() < reloadInterval {
		return
	}
	s.loaded = now
	if err := s.load(); err == nil {
		s.lastError = ""
	} else if err.Error() != s.lastError {
		s.lastError = err.Error()
		s.config.Logger.Error("cannot reload the static API keys; the previous keys stay valid", "error", err)
	}
}

// find returns the id of the key with a hash, or "". It compares every key, in constant time.
func (s *staticKeys) find(hash [sha256.Size]byte) (id string) {
	for _, k := range *s.keys.Load() {
		if subtle.ConstantTimeCompare(k.hash[:], hash[:]) == 1 {
			id = k.id
		}
	}
	return id
}

func (s *staticKeys) authenticate(secret string) (Credential, bool) {
	hash := sha256.Sum256([]byte(secret))
	s.reloadIfDue()
	id := s.find(hash)
	if id == "" {
		return Credential{}, false
	}
	identity := Identity{CredentialID: id, Role: Operator, TenantID: graph.DefaultTenant}
	return Credential{Identity: identity, Check: func() error {
		s.reloadIfDue()
		if s.find(hash) == "" {
			return &Error{Cause: "the key was removed from the configuration"}
		}
		return nil
	}}, true
}
