package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// A Writer writes one file: a header, records or entries, and a trailer that marks the file as complete. It holds only
// a few blocks in memory and is not safe for concurrent use.
type Writer struct {
	w       io.Writer
	zstd    *zstd.Encoder
	all     hash.Hash
	offset  int64
	number  uint64
	content byte // type of the blocks between header and trailer
	raw     []byte
	packed  []byte
	header  *pb.BackupHeader
	// cipher is nil for a file in plaintext. sealed is its buffer.
	cipher *blockCipher
	sealed []byte
	// count accumulates the trailer.
	count pb.BackupTrailer
}

// NewWriter begins a file in plaintext.
func NewWriter(w io.Writer, h *pb.BackupHeader) (*Writer, error) {
	return NewEncryptingWriter(w, h, nil)
}

// NewEncryptingWriter begins a file that is encrypted under the active key, or in plaintext if there is none.
func NewEncryptingWriter(w io.Writer, h *pb.BackupHeader, keys *keyring.Keyring) (*Writer, error) {
	content := byte(blockRecords)
	switch h.GetKind() {
	case pb.BackupKind_BACKUP_KIND_FULL:
	case pb.BackupKind_BACKUP_KIND_INCREMENT:
		content = blockEntries
	default:
		return nil, fmt.Errorf("backup of kind %v", h.GetKind())
	}
	enc, err := newEncoder()
	if err != nil {
		return nil, err
	}
	h, cipher, err := encryptedHeader(h, keys)
	if err != nil {
		return nil, err
	}
	version := uint32(Version)
	if cipher == nil {
		version = plaintextVersion
	}
	header, err := proto.MarshalOptions{Deterministic: true}.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("header of a backup: %w", err)
	}
	b := &Writer{w: w, zstd: enc, all: sha256.New(), content: content, header: h, cipher: cipher}
	b.count.Revision = h.Revision
	b.count.Instant = h.Instant
	b.count.Digest = h.Digest
	if err := b.write(binary.BigEndian.AppendUint32([]byte(magic), version)); err != nil {
		return nil, err
	}
	return b, b.block(blockHeader, header)
}

// Header returns the header as it was written.
func (b *Writer) Header() *pb.BackupHeader { return b.header }

// Bytes returns the number of bytes written.
func (b *Writer) Bytes() int64 { return b.offset }

// Pending returns the number of bytes buffered but not yet written.
func (b *Writer) Pending() int { return len(b.raw) }

// record appends a record of a full backup.
func (b *Writer) record(r *logpb.StateRecord) error {
	count(&b.count, r)
	return b.item(r)
}

// item appends a record or an entry.
func (b *Writer) item(m proto.Message) error {
	size := proto.Size(m)
	if size > maxItem {
		return fmt.Errorf("%T of %d bytes, at most %d", m, size, maxItem)
	}
	b.raw = binary.AppendUvarint(b.raw, uint64(size))
	var err error
	if b.raw, err = (proto.MarshalOptions{Deterministic: true, UseCachedSize: true}).MarshalAppend(b.raw, m); err != nil {
		return fmt.Errorf("%T: %w", m, err)
	}
	if len(b.raw) < fullBlock {
		return nil
	}
	return b.flush()
}

// Entry appends an entry of an increment.
func (b *Writer) Entry(e *pb.BackupEntry) error {
	if b.content != blockEntries {
		return errors.New("a full backup holds records, not entries")
	}
	if e.Revision != b.count.Revision+1 {
		return fmt.Errorf("entry at revision %d does not follow %d", e.Revision, b.count.Revision)
	}
	if err := tally(&b.count, e); err != nil {
		return err
	}
	return b.item(e)
}

// Close finishes the file and returns its trailer. It does not close the underlying writer.
func (b *Writer) Close() (*pb.BackupTrailer, error) {
	if err := b.flush(); err != nil {
		return nil, err
	}
	at, number := b.offset, b.number
	b.count.Sha256 = b.all.Sum(nil)
	trailer, err := proto.MarshalOptions{Deterministic: true}.Marshal(&b.count)
	if err != nil {
		return nil, fmt.Errorf("trailer of a backup: %w", err)
	}
	if err := b.block(blockTrailer, trailer); err != nil {
		return nil, err
	}
	end := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(at)), number)
	return proto.CloneOf(&b.count), b.write(append(end, endMagic...))
}

func (b *Writer) flush() error {
	if len(b.raw) == 0 {
		return nil
	}
	err := b.block(b.content, b.raw)
	b.raw = b.raw[:0]
	if cap(b.raw) > 2*fullBlock {
		b.raw = nil // release a buffer that one large row has grown
	}
	return err
}

// block writes a block, compressed where that makes it smaller.
func (b *Writer) block(typ byte, raw []byte) error {
	stored, codec := raw, byte(codecPlain)
	if typ == blockRecords || typ == blockEntries {
		b.packed = b.zstd.EncodeAll(raw, b.packed[:0])
		if len(b.packed) < len(raw) {
			stored, codec = b.packed, codecZstd
		}
	}
	return b.storedBlock(head{typ: typ, codec: codec, raw: len(raw), stored: len(stored)}, stored)
}

// storedBlock writes a block whose content is already compressed, and encrypts it if the file is encrypted.
func (b *Writer) storedBlock(h head, stored []byte) error {
	head := binary.BigEndian.AppendUint32([]byte{h.typ, h.codec}, uint32(h.raw))
	head = binary.BigEndian.AppendUint32(head, uint32(h.stored))
	if b.cipher != nil && h.typ != blockHeader {
		b.sealed = b.cipher.seal(b.sealed[:0], h.typ, b.number, append(b.all.Sum(nil), head...), stored)
		stored = b.sealed
	}
	sum := binary.BigEndian.AppendUint32(nil, blockSum(b.number, head, stored))
	b.number++
	for _, part := range [][]byte{head, stored, sum} {
		if err := b.write(part); err != nil {
			return err
		}
	}
	return nil
}

func (b *Writer) write(p []byte) error {
	n, err := b.w.Write(p)
	b.offset += int64(n)
	b.all.Write(p[:n])
	if err != nil {
		return fmt.Errorf("write of a backup: %w", err)
	}
	return nil
}
