package archive

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/tink-crypto/tink-go/v2/streamingaead/subtle"
)

const (
	// segmentBytes is how much is encrypted and authenticated at a time. It is part of the format.
	segmentBytes = 64 << 10
	// windowBytes is the compression window, which determines a reader's memory. It is part of the format.
	windowBytes = 4 << 20
)

// payloadCipher returns the cipher of a payload.
func payloadCipher(dataKey []byte) (*subtle.AESGCMHKDF, error) {
	key, err := hkdf.Key(sha256.New, dataKey, nil, Format+" payload", keyBytes)
	if err != nil {
		return nil, err
	}
	return subtle.NewAESGCMHKDF(key, "SHA256", keyBytes, segmentBytes, 0)
}

// tally counts and hashes the bytes written to it.
type tally struct {
	n    int64
	hash hash.Hash
}

func newTally() *tally { return &tally{hash: sha256.New()} }

func (t *tally) Write(p []byte) (int, error) {
	t.n += int64(len(p))
	return t.hash.Write(p)
}

func (t *tally) sum() string { return hex.EncodeToString(t.hash.Sum(nil)) }

// A Writer compresses and encrypts a stream into the payload of an archive.
type Writer struct {
	keys          Keys
	dataKey       []byte
	plain, sealed *tally
	zip           *zstd.Encoder
	encrypt       io.WriteCloser
	sealing       bool
}

// NewWriter starts a payload, which it writes to out.
func NewWriter(out io.Writer, keys Keys) (*Writer, error) {
	w := &Writer{keys: keys, dataKey: make([]byte, keyBytes), plain: newTally(), sealed: newTally()}
	_, _ = rand.Read(w.dataKey) // never returns an error: it ends the process instead
	c, err := payloadCipher(w.dataKey)
	if err != nil {
		return nil, err
	}
	if w.encrypt, err = c.NewEncryptingWriter(io.MultiWriter(out, w.sealed), nil); err != nil {
		return nil, fmt.Errorf("write the payload: %w", err)
	}
	w.zip = encoders.Get().(*zstd.Encoder)
	w.zip.Reset(w.encrypt)
	return w, nil
}

// encoders pools the compressors: each has buffers of a megabyte, and most archives are smaller.
var encoders = sync.Pool{New: func() any {
	// Use one goroutine: a second needs more memory, and would not make the disk or the network faster.
	zip, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowBytes))
	if err != nil {
		panic(err) // the options are constant
	}
	return zip
}}

func (w *Writer) Write(p []byte) (int, error) {
	n, err := w.zip.Write(p)
	_, _ = w.plain.Write(p[:n]) // counting and hashing cannot fail
	if err != nil {
		return n, fmt.Errorf("write the payload: %w", err)
	}
	return n, nil
}

// Seal finishes the payload and returns its manifest. Call it once, after the last Write, when the export's contents
// are known. An unsealed payload cannot be opened.
func (w *Writer) Seal(ctx context.Context, c Claims) (Manifest, error) {
	if w.sealing {
		return Manifest{}, errors.New("archive is already finalized")
	}
	w.sealing = true
	if err := c.check(); err != nil {
		return Manifest{}, fmt.Errorf("finalize the archive: %w", err)
	}
	err := errors.Join(w.zip.Close(), w.encrypt.Close())
	w.zip.Reset(nil)
	encoders.Put(w.zip)
	if err != nil {
		return Manifest{}, fmt.Errorf("write the payload of %s: %w", c.ArchiveID, err)
	}
	m := Manifest{Claims: c, ExportBytes: w.plain.n, ExportSHA256: w.plain.sum(), PayloadBytes: w.sealed.n, PayloadSHA256: w.sealed.sum()}
	if m.KeyID, m.WrappedKey, err = w.keys.Wrap(ctx, w.dataKey); err != nil {
		return Manifest{}, fmt.Errorf("archive %s: wrap its key: %w", c.ArchiveID, err)
	}
	if m.MAC, err = m.sum(w.dataKey); err != nil {
		return Manifest{}, err
	}
	return m, m.check()
}
