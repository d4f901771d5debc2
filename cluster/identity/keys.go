package identity

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// Keys returns the keys that files in the directory may be encrypted with, the most recently active one first. It
// includes [keyring.Plaintext] if some data may be unencrypted, so it is never empty.
func (m Meta) Keys() []keyring.ID {
	if len(m.KeyIDs) == 0 {
		return []keyring.ID{keyring.Plaintext}
	}
	ids := make([]keyring.ID, len(m.KeyIDs))
	for i, id := range m.KeyIDs {
		ids[i] = keyring.ID(id)
	}
	return ids
}

// WithKeys returns m with other [Meta.Keys], and with the format that they require.
func (m Meta) WithKeys(ids ...keyring.ID) Meta {
	m.Format, m.KeyIDs = Format, nil
	if slices.ContainsFunc(ids, func(id keyring.ID) bool { return id != keyring.Plaintext }) {
		m.Format = encryptedFormat
		for _, id := range ids {
			m.KeyIDs = append(m.KeyIDs, uint32(id))
		}
	}
	return m
}

// CheckKeys returns an error that wraps [keyring.ErrMissingKey] if the directory needs a key that is not in keys. It
// takes no lock and writes nothing. It ignores a missing or unreadable meta.json, which [Load] reports.
func CheckKeys(f Folder, keys *keyring.Keyring) error {
	if m, err := Load(f); err == nil {
		for _, id := range m.Keys() {
			if err := keys.Require(id); err != nil {
				return fmt.Errorf("data directory %s is encrypted: %w", f, err)
			}
		}
	}
	return nil
}
