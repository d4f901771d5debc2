// Package vault stores archives outside the graph: in a directory, an S3 bucket or an HTTP vault service.
//
// A [Vault] streams archives in constant memory. Its acknowledgements are not trusted, because some services report
// success without storing anything. Before evicting a session from the graph, callers must use [ReadBack], which
// fetches the archive in a new request, decrypts it and compares it. The package does not choose which sessions to
// archive or when, and does not change the graph.
package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Kinds of errors, the same for all vaults.
var (
	ErrNotFound = errors.New("not in the vault")
	// ErrConflict: another archive has this id.
	ErrConflict = errors.New("the vault has a different archive with this id")
	// ErrHeld: a legal hold forbids the deletion.
	ErrHeld = errors.New("it is under a legal hold")
	// ErrUnsupported: this vault does not support the operation.
	ErrUnsupported = errors.New("not supported by this vault")
)

// A Vault stores archives. All methods are idempotent and safe for concurrent use.
type Vault interface {
	// Store uploads an archive and returns the vault's id for it, which all other calls take. If the archive exists
	// with the same export, Store succeeds; with a different export, it returns an ErrConflict.
	Store(context.Context, Item) (id string, err error)
	// Open returns an archive, in the form that archive.NewReader takes.
	Open(ctx context.Context, id string) (archive.Manifest, io.ReadCloser, error)
	// Stat returns only the manifest, or ErrNotFound if the archive does not exist.
	Stat(ctx context.Context, id string) (archive.Manifest, error)
	// SetManifest replaces a manifest with one whose key was rewrapped.
	SetManifest(ctx context.Context, id string, m archive.Manifest) error
	// Delete removes an archive, if it exists. It returns an ErrHeld for one under a legal hold.
	Delete(ctx context.Context, id string) error
	// List walks the ids of all archives, each once, in any order.
	List(context.Context) iter.Seq2[string, error]
	// CreatePolicy creates or updates a policy, and returns the vault's id for it.
	CreatePolicy(context.Context, Policy) (id string, err error)
	// ApplyPolicy puts an archive under a policy, in place of the one before.
	ApplyPolicy(ctx context.Context, id, policyID string) error
	Close() error
}

// Payload is the body of an archive. It can be reread from the beginning, because requests are retried.
type Payload interface {
	io.ReaderAt
	Size() int64
}

// An Item is an archive to be stored. Manifest.ArchiveID is its idempotency key.
type Item struct {
	Manifest archive.Manifest
	Payload  Payload
	// RetentionDays is how long the vault should keep it; 0 leaves that to the policy.
	RetentionDays int
	// Tags follow the tag "session", which every archive has.
	Tags []string
}

// tags returns the tags to send to the vault.
func (i *Item) tags() []string { return append([]string{"session"}, i.Tags...) }

func (i *Item) record() record {
	return record{Manifest: i.Manifest, RetentionDays: i.RetentionDays, Tags: i.tags()}
}

func (i *Item) check() error {
	if i.Manifest.ArchiveID == "" {
		return errors.New("archive_id is missing")
	}
	if got := i.Payload.Size(); got != i.Manifest.PayloadBytes {
		return fmt.Errorf("archive %s: a payload of %d bytes, its manifest says %d", i.Manifest.ArchiveID, got, i.Manifest.PayloadBytes)
	}
	if i.RetentionDays < 0 {
		return fmt.Errorf("archive %s: retention_days is %d", i.Manifest.ArchiveID, i.RetentionDays)
	}
	return nil
}

func (i *Item) payload() io.Reader { return io.NewSectionReader(i.Payload, 0, i.Payload.Size()) }

// sameExport reports whether two archives hold the same export. Their payloads cannot be compared, because each is
// encrypted with its own key.
func sameExport(a, b archive.Manifest) bool {
	return a.SessionID == b.SessionID && a.ExportSHA256 == b.ExportSHA256 && a.ExportBytes == b.ExportBytes
}

// Defaults of Options.
const (
	DefaultTimeout         = 60 * time.Second
	DefaultMaxArchiveBytes = 64 << 30
)

// Options configure a vault. Each kind of vault uses only some of them.
type Options struct {
	// Key authenticates to an HTTP vault, which requires one.
	Key outbound.Key
	// Timeout is how long a request may make no progress.
	Timeout time.Duration
	// MaxArchiveBytes bounds what a vault may send.
	MaxArchiveBytes int64
	// Spool is the directory for archives in transit, which are encrypted there. "" means the system's temporary
	// directory.
	Spool string
	// S3 is for buckets.
	S3 S3
	// HTTP holds the other client settings. Its URL, key and size limits are ignored.
	HTTP outbound.Config
	// Now is the clock, or nil for the system clock.
	Now func() time.Time
}

func (o Options) normal() Options {
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	o.MaxArchiveBytes = cmp.Or(o.MaxArchiveBytes, DefaultMaxArchiveBytes)
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

// Open selects the vault by its URL: file:///directory, s3://bucket/prefix, http://host or https://host. It sends no
// request.
func Open(where string, o Options) (Vault, error) {
	o = o.normal()
	u, err := url.Parse(where)
	if err != nil { // the error quotes the URL, which may contain a key
		return nil, errors.New("vault: invalid URL")
	}
	switch u.Scheme {
	case "file":
		if u.Host != "" && u.Host != "localhost" || !strings.HasPrefix(u.Path, "/") {
			return nil, errors.New("vault: a directory URL has the form file:///path/to/directory")
		}
		return openDirectory(u.Path, o)
	case "http", "https":
		return openHTTP(where, o)
	case "s3":
		return openS3(u, o)
	default:
		return nil, fmt.Errorf("vault: unsupported URL scheme %.20q: use file:///directory, s3://bucket/prefix, https://host or http://host", u.Scheme)
	}
}
