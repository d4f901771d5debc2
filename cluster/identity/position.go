package identity

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
)

const (
	committedName = "committed"
	snapshotName  = "snapshot-meta"
	// positionBytes is the size of an encoded Position without its Config.
	positionBytes = 32
)

// A Position is a log entry that is known to be committed. Its files are optional and may be out of date, because
// earlier releases do not write them: compare it with the log before use.
type Position struct {
	// Lineage is the epoch of the cluster that committed the entry.
	Lineage     uint32
	Index, Term uint64
	// Config is the encoded Raft configuration as of the entry, and ConfigIndex its index. Only a snapshot has them.
	ConfigIndex uint64
	Config      []byte
}

// encode returns a CRC-32 followed by the fields, big-endian.
func (p Position) encode() []byte {
	b := make([]byte, 4, positionBytes+len(p.Config))
	b = binary.BigEndian.AppendUint32(b, p.Lineage)
	b = binary.BigEndian.AppendUint64(b, p.Index)
	b = binary.BigEndian.AppendUint64(b, p.Term)
	b = binary.BigEndian.AppendUint64(b, p.ConfigIndex)
	b = append(b, p.Config...)
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return b
}

// readPosition returns the zero Position if the file is missing, corrupt or of another epoch.
func (f Folder) readPosition(name string, lineage uint32) Position {
	b, err := os.ReadFile(filepath.Join(string(f), name))
	if err != nil || len(b) < positionBytes {
		return Position{}
	}
	if binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) || binary.BigEndian.Uint32(b[4:]) != lineage {
		return Position{}
	}
	return Position{
		Lineage:     lineage,
		Index:       binary.BigEndian.Uint64(b[8:]),
		Term:        binary.BigEndian.Uint64(b[16:]),
		ConfigIndex: binary.BigEndian.Uint64(b[24:]),
		Config:      b[positionBytes:],
	}
}

// SnapshotPosition returns what SetSnapshotPosition saved in this epoch, or the zero Position.
func (f Folder) SnapshotPosition(lineage uint32) Position {
	return f.readPosition(snapshotName, lineage)
}

// SetSnapshotPosition saves the position of the latest snapshot, atomically and durably.
func (f Folder) SetSnapshotPosition(p Position) error {
	return f.replaceFile(filepath.Join(string(f), snapshotName), p.encode())
}

// CommitPosition returns what a CommitFile recorded last in this epoch, or the zero Position.
func (f Folder) CommitPosition(lineage uint32) Position {
	return f.readPosition(committedName, lineage)
}

// A CommitFile records the latest committed entry. It is overwritten in place and never synced: it survives a crash of
// the process, and may name an earlier entry after a power loss.
type CommitFile struct{ file *os.File }

// OpenCommitFile opens or creates the file.
func (f Folder) OpenCommitFile() (*CommitFile, error) {
	file, err := os.OpenFile(filepath.Join(string(f), committedName), os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	return &CommitFile{file}, nil
}

// Record replaces the recorded entry.
func (c *CommitFile) Record(lineage uint32, index, term uint64) error {
	_, err := c.file.WriteAt(Position{Lineage: lineage, Index: index, Term: term}.encode(), 0)
	return err
}

// Close closes the file.
func (c *CommitFile) Close() error { return c.file.Close() }
