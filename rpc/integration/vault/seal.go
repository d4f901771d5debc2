package vault

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

// An Export writes a session and returns its description. The caller supplies it, because this package does not depend
// on the graph.
type Export func(io.Writer) (archive.Claims, error)

// Sealed is an encrypted archive that is ready for upload. The caller must close it.
type Sealed struct {
	Manifest archive.Manifest
	*spool
}

// Seal compresses and encrypts what export writes. What does not fit in memory is spooled, encrypted, to the given
// directory, or for "" to the system's temporary directory.
func Seal(ctx context.Context, folder string, keys archive.Keys, export Export) (_ *Sealed, err error) {
	s := &Sealed{spool: &spool{folder: folder}}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	w, err := archive.NewWriter(s, keys)
	if err != nil {
		return nil, err
	}
	claims, err := export(w)
	if err != nil {
		return nil, err
	}
	s.Manifest, err = w.Seal(ctx, claims)
	return s, err
}

// ReadBack downloads an archive, decrypts it and compares it with the expected manifest. The archived data may be deleted
// elsewhere only after it has returned nil. It also copies the plaintext to check, if that is not nil, so that the caller
// can compare the records and not only the digest.
func ReadBack(ctx context.Context, v Vault, id string, want archive.Manifest, keys archive.Keys, check io.Writer) (err error) {
	m, payload, err := v.Open(ctx, id)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, payload.Close()) }()
	if m.ArchiveID != want.ArchiveID || !sameExport(m, want) {
		return fmt.Errorf("vault: %s is archive %s of session %s with SHA-256 %s, want %s of %s with %s: %w", id,
			m.ArchiveID, m.SessionID, m.ExportSHA256, want.ArchiveID, want.SessionID, want.ExportSHA256, ErrConflict)
	}
	r, err := archive.NewReader(ctx, m, payload, keys)
	if err != nil {
		return err
	}
	defer r.Close()
	if check == nil {
		check = io.Discard
	}
	_, err = io.Copy(check, r) // the reader has compared sizes and digests
	return err
}
