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

// maxText bounds each text in a manifest.
const maxText = 128

// Kinds of errors of archives themselves.
var (
	// ErrDamaged: the bytes are not those that were written.
	ErrDamaged = errors.New("archive is corrupt")
	// ErrFormat: this is no archive, or one of a later format.
	ErrFormat = errors.New("not an archive of format " + Format)
)

// Claims are what the maker of an archive says of it. Texts are printable ASCII of at most 128 bytes.
type Claims struct {
	// ArchiveID names the archive for its maker; made of session and revision, it is the same in a second attempt.
	ArchiveID string `json:"archive_id"`
	SessionID string `json:"session_id"`
	// Revision is the one of the export. It is a string in JSON: other languages round large numbers.
	Revision   uint64    `json:"revision,string"`
	ArchivedAt time.Time `json:"archived_at"`
	// When the session was made and last written to.
	SessionCreatedAt time.Time `json:"session_created_at,omitzero"`
	SessionUpdatedAt time.Time `json:"session_updated_at,omitzero"`
	// Policy is the retention policy in force when it was archived.
	Policy string `json:"policy,omitempty"`
	Nodes  int64  `json:"nodes"`
	Edges  int64  `json:"edges"`
}

// A Manifest describes an archive and holds its key, wrapped. It is no secret.
type Manifest struct {
	Claims
	// Of the stream that was archived.
	ExportBytes  int64  `json:"export_bytes"`
	ExportSHA256 string `json:"export_sha256"`
	// Of the payload: who has no key can still see whether it is whole.
	PayloadBytes  int64  `json:"payload_bytes"`
	PayloadSHA256 string `json:"payload_sha256"`
	// All above is held by MAC, with a key that only the archive's own key gives.
	MAC []byte `json:"mac"`
	// KeyID names the key that wraps the archive's own. These two are what Rewrap changes.
	KeyID      string `json:"key_id"`
	WrappedKey []byte `json:"wrapped_key"`
}

// ParseManifest reads a manifest. What it says is not to be trusted before Verify or NewReader has taken it.
func ParseManifest(text []byte) (Manifest, error) {
	var m Manifest
	if len(text) > MaxManifestBytes {
		return m, fmt.Errorf("%w: manifest of %d bytes, at most %d", ErrFormat, len(text), MaxManifestBytes)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields() // they would not be held by the MAC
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

// check names the first field that is not as the format has it.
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

// sum is the MAC that the manifest should have. It is of the values and not of the JSON, which vaults write anew.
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

// open unwraps the archive's key and holds the manifest against it.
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

// Verify says whether a manifest is as its maker wrote it. It does not look at the payload.
func (m *Manifest) Verify(ctx context.Context, keys Keys) error {
	_, err := m.open(ctx, keys)
	return err
}

// Rewrap gives the manifest with the archive's key wrapped by the key that now is the first. The payload stays as it is, and both
// manifests open it: an archive is safe from an old key only when the old manifest is gone, too.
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

// SameArchive says whether two manifests are of one archive, wrapped by whatever keys.
func (m *Manifest) SameArchive(other Manifest) bool {
	return len(m.MAC) > 0 && hmac.Equal(m.MAC, other.MAC)
}
