// Package vaulttest provides directory vaults with injectable faults, for tests.
package vaulttest

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// Faulty is a directory vault with injectable faults. It assigns its own archive ids.
type Faulty struct {
	vault.Vault
	OnStore func(vault.Item) (id string, err error)                   // instead of storing, when set
	OnOpen  func(archive.Manifest, []byte) (archive.Manifest, []byte) // what it returns, when set
}

// Store implements [vault.Vault].
func (v *Faulty) Store(ctx context.Context, i vault.Item) (string, error) {
	if v.OnStore != nil {
		return v.OnStore(i)
	}
	return v.Keep(ctx, i)
}

// Prefix is the prefix of this vault's ids.
const Prefix = "v-"

// Keep stores an item without calling OnStore.
func (v *Faulty) Keep(ctx context.Context, i vault.Item) (string, error) {
	id, err := v.Vault.Store(ctx, i)
	return Prefix + id, err
}

// named returns the directory's id for an archive, or an id that does not exist.
func named(id string) string {
	if own, ok := strings.CutPrefix(id, Prefix); ok {
		return own
	}
	return "unknown-" + id
}

// Delete implements [vault.Vault].
func (v *Faulty) Delete(ctx context.Context, id string) error {
	return v.Vault.Delete(ctx, named(id))
}

// Stat implements [vault.Vault].
func (v *Faulty) Stat(ctx context.Context, id string) (archive.Manifest, error) {
	return v.Vault.Stat(ctx, named(id))
}

// SetManifest implements [vault.Vault].
func (v *Faulty) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	return v.Vault.SetManifest(ctx, named(id), m)
}

// ApplyPolicy implements [vault.Vault].
func (v *Faulty) ApplyPolicy(ctx context.Context, id, policy string) error {
	return v.Vault.ApplyPolicy(ctx, named(id), policy)
}

// Open implements [vault.Vault].
func (v *Faulty) Open(ctx context.Context, id string) (archive.Manifest, io.ReadCloser, error) {
	m, payload, err := v.Vault.Open(ctx, named(id))
	if err != nil || v.OnOpen == nil {
		return m, payload, err
	}
	defer func() { _ = payload.Close() }() // it is only read
	text, err := io.ReadAll(payload)
	m, text = v.OnOpen(m, text)
	return m, io.NopCloser(bytes.NewReader(text)), err
}

// Empty returns an empty directory, like a mount point with nothing mounted.
func Empty(t *testing.T) vault.Vault {
	t.Helper()
	folder, err := vault.Open("file://"+t.TempDir(), vault.Options{Spool: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := folder.Close(); err != nil {
			t.Error(err)
		}
	})
	return folder
}
