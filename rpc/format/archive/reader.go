package archive

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// A Reader returns the archived stream. Read returns io.EOF only if the size and SHA-256 of both the payload and the
// stream match the manifest, so a caller that reaches io.EOF has read exactly what was written.
type Reader struct {
	manifest Manifest
	payload  *payload
	open     *opener
	zip      *zstd.Decoder
	plain    *tally
	err      error
}

// NewReader opens an archive. Close releases the reader's resources, but does not close the payload.
func NewReader(ctx context.Context, m Manifest, sealed io.Reader, keys Keys) (*Reader, error) {
	dataKey, err := m.open(ctx, keys)
	if err != nil {
		return nil, err
	}
	r := &Reader{manifest: m, plain: newTally(), payload: &payload{in: sealed, manifest: m, seen: newTally()}}
	c, err := payloadCipher(dataKey)
	if err != nil {
		return nil, err
	}
	plain, err := c.NewDecryptingReader(r.payload, nil)
	if err != nil {
		return nil, r.payload.explain()
	}
	r.open = &opener{in: plain, payload: r.payload}
	r.zip, err = zstd.NewReader(r.open, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(windowBytes))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", m.ArchiveID, err)
	}
	return r, nil
}

// Close releases the buffers.
func (r *Reader) Close() error {
	r.zip.Close()
	return nil
}

func (r *Reader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.zip.Read(p)
	_, _ = r.plain.Write(p[:n]) // counting and hashing cannot fail
	switch {
	case r.plain.n > r.manifest.ExportBytes:
		n, err = 0, r.damaged("it holds more than the %d bytes in its manifest", r.manifest.ExportBytes)
	case errors.Is(err, io.EOF):
		err = r.end()
	case r.open.err != nil && !errors.Is(r.open.err, io.EOF):
		err = r.open.err // more informative than the decompressor's error
	case err != nil:
		err = r.damaged("decompress it: %w", err)
	}
	r.err = err
	return n, err
}

// end checks that the whole payload has been read and matches the manifest.
func (r *Reader) end() error {
	if _, err := io.Copy(io.Discard, r.open); err != nil {
		return err
	}
	m := &r.manifest
	if got := r.payload.seen.sum(); got != m.PayloadSHA256 {
		return r.damaged("the SHA-256 of the payload is %s, its manifest says %s", got, m.PayloadSHA256)
	}
	if got := r.plain.sum(); r.plain.n != m.ExportBytes || got != m.ExportSHA256 {
		return r.damaged("it holds %d bytes with SHA-256 %s, its manifest says %d and %s", r.plain.n, got, m.ExportBytes, m.ExportSHA256)
	}
	return io.EOF
}

func (r *Reader) damaged(format string, args ...any) error {
	return r.payload.damaged(format, args...)
}

// payload reads the encrypted bytes, and checks their count against the manifest.
type payload struct {
	in       io.Reader
	manifest Manifest
	seen     *tally
	err      error
}

func (p *payload) Read(b []byte) (int, error) {
	if p.err != nil {
		return 0, p.err
	}
	n, err := p.in.Read(b)
	_, _ = p.seen.Write(b[:n]) // counting and hashing cannot fail
	switch {
	case p.seen.n > p.manifest.PayloadBytes:
		n, err = 0, p.damaged("the payload is longer than the %d bytes of its manifest", p.manifest.PayloadBytes)
	case errors.Is(err, io.EOF) && p.seen.n < p.manifest.PayloadBytes:
		n, err = 0, p.damaged("the payload ends after %d of %d bytes", p.seen.n, p.manifest.PayloadBytes)
	case err != nil && !errors.Is(err, io.EOF):
		err = fmt.Errorf("read the payload of %s: %w", p.manifest.ArchiveID, err)
	}
	p.err = err
	return n, err
}

func (p *payload) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", ErrDamaged, p.manifest.ArchiveID, fmt.Errorf(format, args...))
}

// explain classifies a decryption failure: bytes are missing, or they do not decrypt.
func (p *payload) explain() error {
	if p.err != nil && !errors.Is(p.err, io.EOF) {
		return p.err
	}
	return p.damaged("the payload cannot be decrypted near byte %d: it was modified or reordered, or belongs to another archive", p.seen.n)
}

// opener reads the decrypted payload. Its error is sticky, because after an error the cipher returns io.EOF.
type opener struct {
	in      io.Reader
	payload *payload
	err     error
}

func (o *opener) Read(b []byte) (int, error) {
	if o.err != nil {
		return 0, o.err
	}
	n, err := o.in.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = o.payload.explain()
	}
	o.err = err
	return n, err
}
