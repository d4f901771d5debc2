package archive

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Format is the name and version of the format.
const Format = "mg-archive/1"

// MaxManifestBytes is how long a manifest may be as JSON.
const MaxManifestBytes = 64 << 10

// maxText limits the length of each string in a manifest.
const maxText = 128

// Errors about the archive itself.
var (
	// ErrDamaged: the bytes are not those that were written.
	ErrDamaged = errors.New("archive is corrupt")
	// ErrFormat: the data is not an archive, or has a later format.
	ErrFormat = errors.New("not an archive of format " + Format)
)

// Claims are the writer's description of an archive. Strings are printable ASCII of at most 128 bytes.
type Claims struct {
	// ArchiveID is the writer's id for the archive. It consists of session and revision, so a retry uses the same id.
	ArchiveID string `json:"archive_id"`
	SessionID string `json:"session_id"`
	// Revision is the revision of the export. It is a string in JSON, because other languages round large numbers.
	Revision   uint64    `json:"revision,string"`
	ArchivedAt time.Time `json:"archived_at"`
	// When the session was created and last written to.
	SessionCreatedAt time.Time `json:"session_created_at,omitzero"`
	SessionUpdatedAt time.Time `json:"session_updated_at,omitzero"`
	// Policy is the retention policy in force when it was archived.
	Policy string `json:"policy,omitempty"`
	Nodes  int64  `json:"nodes"`
	Edges  int64  `json:"edges"`
}

// A Manifest describes an archive and holds its wrapped data key. It is not secret.
type Manifest struct {
	Claims
	// The size and digest of the archived stream.
	ExportBytes  int64  `json:"export_bytes"`
	ExportSHA256 string `json:"export_sha256"`
	// The size and digest of the payload, so that its integrity can be checked without a key.
	PayloadBytes  int64  `json:"payload_bytes"`
	PayloadSHA256 string `json:"payload_sha256"`
	// MAC authenticates all fields above, with a key that is derived from the archive's data key.
	MAC []byte `json:"mac"`
	// KeyID names the key that wraps the data key. Rewrap changes only these two fields.
	KeyID      string `json:"key_id"`
	WrappedKey []byte `json:"wrapped_key"`
}

// ParseManifest parses a manifest. Do not trust its fields until Verify or NewReader has accepted it.
func ParseManifest(text []byte) (Manifest, error) {
	var m Manifest
	if len(text) > MaxManifestBytes {
		return m, fmt.Errorf("%w: manifest of %d bytes, at most %d", ErrFormat, len(text), MaxManifestBytes)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields() // the MAC would not cover them
	if err := d.Decode(&m); err != nil {
		return Manifest{}, fmt.Errorf("%w: manifest: %w", ErrFormat, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Manifest{}, fmt.Errorf("%w: manifest: trailing data", ErrFormat)
	}
	if err := m.check(); err != nil {
		return Manifest{}, fmt.Errorf("%w: manifest: %w", ErrFormat, err)
	}
	return m, nil
}

// check reports the first field that violates the format.
func (m *Manifest) check() error {
	if err := m.Claims.check(); err != nil {
		return err
	}
	for _, f := range []struct {
		name string
		n    int64
	}{{"export_bytes", m.ExportBytes}, {"payload_bytes", m.PayloadBytes}} {
		if f.n < 0 {
			return fmt.Errorf("%s is %d", f.name, f.n)
		}
	}
	for _, f := range []struct{ name, text string }{{"export_sha256", m.ExportSHA256}, {"payload_sha256", m.PayloadSHA256}} {
		if sum, err := hex.DecodeString(f.text); err != nil || len(sum) != sha256.Size || f.text != strings.ToLower(f.text) {
			return fmt.Errorf("%s is not a hexadecimal SHA-256", f.name)
		}
	}
	return checkText("key_id", m.KeyID, true)
}

func (c *Claims) check() error {
	for _, f := range []struct {
		name, text string
		needed     bool
	}{{"archive_id", c.ArchiveID, true}, {"session_id", c.SessionID, true}, {"policy", c.Policy, false}} {
		if err := checkText(f.name, f.text, f.needed); err != nil {
			return err
		}
	}
	if c.ArchivedAt.IsZero() {
		return errors.New("archived_at is missing")
	}
	if c.Nodes < 0 || c.Edges < 0 {
		return fmt.Errorf("%d nodes and %d edges", c.Nodes, c.Edges)
	}
	return nil
}

func checkText(name, text string, needed bool) error {
	if text == "" && needed {
		return fmt.Errorf("%s is missing", name)
	}
	if len(text) > maxText || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("%s is not printable ASCII of at most %d bytes", name, maxText)
	}
	return nil
}

// sum computes the manifest's MAC. It covers the values and not the JSON text, which vaults re-encode.
func (m *Manifest) sum(dataKey []byte) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, dataKey, nil, Format+" manifest", keyBytes)
	if err != nil {
		return nil, err
	}
	moment := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.UTC().Format(time.RFC3339Nano)
	}
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s\n%s\n%s\n%d\n%s\n%s\n%s\n%s\n%d\n%d\n%d\n%s\n%d\n%s\n", Format,
		m.ArchiveID, m.SessionID, m.Revision, moment(m.ArchivedAt), moment(m.SessionCreatedAt), moment(m.SessionUpdatedAt), m.Policy,
		m.Nodes, m.Edges, m.ExportBytes, m.ExportSHA256, m.PayloadBytes, m.PayloadSHA256)
	return mac.Sum(nil), nil
}

// open unwraps the data key and verifies the manifest with it.
func (m *Manifest) open(ctx context.Context, keys Keys) ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("%w: manifest: %w", ErrFormat, err)
	}
	dataKey, err := keys.Unwrap(ctx, m.KeyID, m.WrappedKey)
	if err != nil {
		return nil, fmt.Errorf("archive %s: %w", m.ArchiveID, err)
	}
	if len(dataKey) != keyBytes {
		return nil, fmt.Errorf("archive %s: %w %s decrypts wrapped_key to %d bytes, want %d", m.ArchiveID, ErrKey, m.KeyID, len(dataKey), keyBytes)
	}
	want, err := m.sum(dataKey)
	if err != nil {
		return nil, err
	}
	if !hmac.Equal(want, m.MAC) {
		return nil, fmt.Errorf("%w: manifest of %s: it was modified, or its wrapped_key belongs to another archive", ErrDamaged, m.ArchiveID)
	}
	return dataKey, nil
}

// Verify checks that a manifest is authentic. It does not read the payload.
func (m *Manifest) Verify(ctx context.Context, keys Keys) error {
	_, err := m.open(ctx, keys)
	return err
}

// Rewrap returns the manifest with the data key wrapped by the current first key. The payload is unchanged, and both
// manifests decrypt it: an old key can open the archive for as long as the old manifest exists.
func (m *Manifest) Rewrap(ctx context.Context, keys Keys) (Manifest, error) {
	dataKey, err := m.open(ctx, keys)
	if err != nil {
		return Manifest{}, err
	}
	again := *m
	if again.KeyID, again.WrappedKey, err = keys.Wrap(ctx, dataKey); err != nil {
		return Manifest{}, fmt.Errorf("archive %s: wrap its key: %w", m.ArchiveID, err)
	}
	return again, nil
}

// SameArchive reports whether two manifests describe the same archive, regardless of their wrapping keys.
func (m *Manifest) SameArchive(other Manifest) bool {
	return len(m.MAC) > 0 && hmac.Equal(m.MAC, other.MAC)
}
