package vault

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
)

// directory is a vault in a directory. Each archive is a subdirectory with two files: record, which is human-readable,
// and body, the payload. It never expires archives; the caller deletes them when they are due.
type directory struct {
	archives *shelf.Shelf
	policies *Policies
	// locks are held while a record is read and then replaced, or its archive removed.
	locks locks
}

// record is what this project's vaults store next to a payload.
type record struct {
	Manifest      archive.Manifest `json:"manifest"`
	RetentionDays int              `json:"retention_days,omitempty"`
	Tags          []string         `json:"tags"`
	PolicyID      string           `json:"policy_id,omitempty"`
}

// hasPolicy reports whether the record names a policy, and that is the given one.
func (r record) hasPolicy(id string) bool { return id != "" && r.PolicyID == id }

// checkRead takes the result of reading the record. It returns an [archive.ErrDamaged] if the bytes were read, but are no record.
func (r record) checkRead(err error) error {
	switch {
	case errors.As(err, new(*json.SyntaxError)), errors.As(err, new(*json.UnmarshalTypeError)):
		return fmt.Errorf("%w: its record: %w", archive.ErrDamaged, err)
	case err == nil && r.Manifest.ArchiveID == "":
		return fmt.Errorf("%w: its record has no manifest", archive.ErrDamaged)
	}
	return err
}

// openDirectory does not create the directory. If the volume is not mounted, archives would be written below the mount
// point, and be hidden by the next mount.
func openDirectory(root string, o Options) (Vault, error) {
	d := &directory{}
	_, err := os.Stat(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("vault: %w: create the directory, or mount its file system", err)
	}
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	if d.archives, err = shelf.Open(filepath.Join(root, "archives"), o.Now()); err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	if d.policies, err = OpenPolicies(filepath.Join(root, "policies"), o.Now()); err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	return d, nil
}

// vaultError maps a file error to this package's error kinds.
func vaultError(operation, id string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("vault: %s %s: %w", operation, id, ErrNotFound)
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("vault: %s %s: %w", operation, id, ErrConflict)
	}
	return fmt.Errorf("vault: %s %s: %w", operation, id, err)
}

func (d *directory) Close() error { return nil }

func (d *directory) record(id string) (record, error) {
	var r record
	text, err := d.archives.Record(id)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, r.checkRead(err)
}

func (d *directory) setRecord(id string, r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return d.archives.SetRecord(id, text)
}

func (d *directory) Store(ctx context.Context, item Item) (string, error) {
	id, _, err := d.StoreWithPolicy(ctx, item, "")
	return id, err
}

func (d *directory) StoreWithPolicy(ctx context.Context, item Item, policyID string) (string, bool, error) {
	if err := item.check(); err != nil {
		return "", false, err
	}
	id, r := item.Manifest.ArchiveID, item.record()
	if _, err := d.policies.Get(policyID); err == nil { // a missing policy would block the archive's deletion
		r.PolicyID = policyID
	}
	err := d.put(ctx, item, r)
	if errors.Is(err, fs.ErrExist) {
		if there, lookErr := d.record(id); lookErr == nil && sameExport(there.Manifest, item.Manifest) {
			return id, there.hasPolicy(policyID), nil
		}
	}
	return id, err == nil && r.hasPolicy(policyID), vaultError("store", id, err)
}

func (d *directory) put(ctx context.Context, item Item, r record) (err error) {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	draft, err := d.archives.Draft()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, draft.Close()) }()
	if _, err := io.Copy(draft, cancellable{ctx, item.payload()}); err != nil {
		return err
	}
	return draft.Put(item.Manifest.ArchiveID, text)
}

// cancellable ends a long copy with its context.
type cancellable struct {
	ctx context.Context
	in  io.Reader
}

func (c cancellable) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.in.Read(p)
}

func (d *directory) Open(_ context.Context, id string) (archive.Manifest, io.ReadCloser, error) {
	r, err := d.record(id)
	if err != nil {
		return archive.Manifest{}, nil, vaultError("open", id, err)
	}
	body, err := d.archives.Body(id)
	if err != nil {
		return archive.Manifest{}, nil, vaultError("open", id, err)
	}
	return r.Manifest, body, nil
}

func (d *directory) Stat(_ context.Context, id string) (archive.Manifest, error) {
	r, err := d.record(id)
	return r.Manifest, vaultError("look for", id, err)
}

func (d *directory) SetManifest(_ context.Context, id string, m archive.Manifest) error {
	defer d.locks.lock(id)()
	r, err := d.record(id)
	if err == nil && !r.Manifest.SameArchive(m) {
		err = ErrConflict
	}
	if err == nil {
		r.Manifest = m
		err = d.setRecord(id, r)
	}
	return vaultError("set the manifest of", id, err)
}

func (d *directory) Delete(_ context.Context, id string) error {
	defer d.locks.lock(id)()
	r, err := d.record(id)
	if err == nil || errors.Is(err, archive.ErrDamaged) {
		err = d.policies.Held(r.PolicyID)
	}
	if err == nil {
		err = d.archives.Remove(id)
	}
	if errors.Is(err, fs.ErrNotExist) {
		for _, err := range d.archives.Names("") { // an unmounted volume has no archive either
			if err != nil {
				return fmt.Errorf("vault: delete %s: check that the directory is mounted: %w", id, err)
			}
			break
		}
		return nil
	}
	return vaultError("delete", id, err)
}

func (d *directory) List(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for name, err := range d.archives.Names("") {
			if err == nil {
				err = context.Cause(ctx)
			}
			if err != nil {
				yield("", fmt.Errorf("vault: list: %w", err))
				return
			}
			if !yield(name, nil) {
				return
			}
		}
	}
}

func (d *directory) CreatePolicy(_ context.Context, p Policy) (string, error) {
	return p.PolicyID, vaultError("create policy", p.PolicyID, d.policies.Set(p))
}

func (d *directory) ApplyPolicy(_ context.Context, id, policyID string) error {
	defer d.locks.lock(id)()
	if _, err := d.policies.Get(policyID); err != nil {
		return vaultError("apply policy", policyID, err)
	}
	r, err := d.record(id)
	if err == nil {
		r.PolicyID = policyID
		err = d.setRecord(id, r)
	}
	return vaultError("apply policy "+policyID+" to", id, err)
}
