package identity

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// Format is the version of meta.json and of a data directory in plaintext.
const Format = 1

// encryptedFormat is the version while KeyIDs is not empty. Releases without encryption refuse it.
const encryptedFormat = 2

// maxMetaBytes bounds meta.json.
const maxMetaBytes = 1 << 20

var (
	// ErrNone means that the directory has no meta.json because no node has used it yet.
	ErrNone = errors.New("data directory has no identity")
	// ErrDamaged means that meta.json or the role file is corrupt.
	ErrDamaged = errors.New("corrupt")
	// ErrFormat means that a later release wrote the directory.
	ErrFormat = errors.New("written by a later release")
)

// Meta identifies the node and cluster that own a data directory.
type Meta struct {
	// Format is the directory's format version.
	Format int `json:"format"`
	// ClusterID is a UUID. It is empty, and Lineage is 0, until the node joins a cluster.
	ClusterID string `json:"cluster_id"`
	// NodeID is `<name>-<8 hex>`. It belongs to the directory, not to the machine: a new disk makes a new node.
	NodeID string `json:"node_id"`
	// Lineage is the node's latest cluster epoch. Bootstrap, restore and recovery each start a new one. It is never 0
	// in a cluster.
	Lineage uint32 `json:"lineage"`
	// KeyIDs lists the keys that data in the directory may be encrypted with; see [Meta.Keys].
	KeyIDs []uint32 `json:"key_ids"`
	// Created is when the directory was initialized.
	Created time.Time `json:"created"`
	// CreatedBy is the release that initialized it.
	CreatedBy string `json:"created_by,omitempty"`
}

// metaFile is the content of meta.json. The checksum covers the same JSON with an empty checksum field.
type metaFile struct {
	Meta
	Checksum string `json:"checksum"`
}

// encode returns the content of meta.json. It is deterministic.
func (m Meta) encode() ([]byte, error) {
	if m.KeyIDs == nil {
		m.KeyIDs = []uint32{}
	}
	file := metaFile{Meta: m}
	bare, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(bare)
	file.Checksum = "sha256:" + hex.EncodeToString(sum[:])
	text, err := json.MarshalIndent(file, "", "  ")
	return append(text, '\n'), err
}

// Load reads meta.json. An error wraps [ErrNone], [ErrRestoring], [ErrDamaged], [ErrFormat] or an I/O error.
func Load(f Folder) (Meta, error) {
	info, err := os.Stat(f.Meta())
	if errors.Is(err, fs.ErrNotExist) {
		return Meta{}, without(f)
	}
	if err != nil {
		return Meta{}, fmt.Errorf("identity: %w", err)
	}
	if info.Size() > maxMetaBytes {
		return Meta{}, fmt.Errorf("%s: %d bytes: %w", f.Meta(), info.Size(), ErrDamaged)
	}
	text, err := os.ReadFile(f.Meta())
	if err != nil {
		return Meta{}, fmt.Errorf("identity: %w", err)
	}
	m, err := decode(text)
	if err != nil {
		return Meta{}, fmt.Errorf("%s: %w", f.Meta(), err)
	}
	return m, nil
}

// decode accepts only the exact output of encode, so it detects any changed byte.
func decode(text []byte) (Meta, error) {
	var file metaFile
	if err := json.Unmarshal(text, &file); err != nil {
		return Meta{}, fmt.Errorf("%v: %w", err, ErrDamaged)
	}
	// Check the version first: a later format need not follow the rules below.
	if file.Format > encryptedFormat || file.Format == encryptedFormat && len(file.KeyIDs) == 0 {
		return Meta{}, fmt.Errorf("format %d, this release reads %d, and %d with key ids: start the release that wrote it, or a later one: %w",
			file.Format, Format, encryptedFormat, ErrFormat)
	}
	want, err := file.Meta.encode()
	if err != nil {
		return Meta{}, fmt.Errorf("%v: %w", err, ErrDamaged)
	}
	if string(want) != string(text) {
		return Meta{}, fmt.Errorf("checksum does not match: restore the file from a copy; do not edit it: %w", ErrDamaged)
	}
	if err := file.Meta.check(); err != nil {
		return Meta{}, fmt.Errorf("%w: %w", err, ErrDamaged)
	}
	return file.Meta, nil
}

// Waits reports whether the node has yet to join a cluster.
func (m Meta) Waits() bool { return m.ClusterID == "" }

func (m Meta) check() error {
	switch {
	case m.Format != Format && (m.Format != encryptedFormat || len(m.KeyIDs) == 0):
		return fmt.Errorf("format %d", m.Format)
	case m.NodeID == "":
		return errors.New("node id is empty")
	case (m.ClusterID == "") != (m.Lineage == 0):
		return fmt.Errorf("cluster id is %q and lineage is %d: both or neither must be set", m.ClusterID, m.Lineage)
	case strings.ContainsAny(m.NodeID, "/\\ \n"):
		return fmt.Errorf("node id %q", m.NodeID)
	}
	return nil
}

// Save replaces meta.json atomically and durably.
func Save(f Folder, m Meta) error {
	if err := m.check(); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	text, err := m.encode()
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	temp := f.Meta() + ".tmp"
	if err := writeSynced(temp, text); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := os.Rename(temp, f.Meta()); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return durable.SyncDir(string(f))
}

func writeSynced(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
