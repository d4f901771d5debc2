package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// About holds the header fields that do not come from the state.
type About struct {
	NodeID, CreatedBy string
	Created           time.Time
	// HasGeneratedKey is true if the server uses a generated operator key.
	HasGeneratedKey bool
	// Repository is the URL at which the server stores its erasure receipts, or empty.
	Repository string
	// Keys encrypt the backup under their active key; nil writes plaintext.
	Keys *keyring.Keyring
}

// HeaderOf is the header of a full backup of a state.
func HeaderOf(sys store.System, a About) *pb.BackupHeader {
	digest := fsm.Digest(sys)
	h := &pb.BackupHeader{
		Kind: pb.BackupKind_BACKUP_KIND_FULL, ClusterId: sys.ClusterID, Lineage: formatLineage(sys.Lineage),
		Revision: uint64(fsm.Revision(sys)), FeatureLevel: sys.FeatureLevel, Instant: graph.Timestamp(sys.Instant),
		NodeId: a.NodeID, Digest: digest[:], Created: timestamppb.New(a.Created), CreatedBy: a.CreatedBy,
		HasGeneratedKey: new(a.HasGeneratedKey), Repository: a.Repository,
	}
	if a.Keys.Encrypts() {
		h.EncryptionKeyId = a.Keys.Active().String()
	}
	return h
}

func formatLineage(l uint32) string { return fmt.Sprintf("%08x", l) }

// Full writes a full backup of a snapshot. It holds only a few blocks in memory.
func Full(w io.Writer, snap *store.Snapshot, a About) (*pb.BackupTrailer, error) {
	b, err := NewEncryptingWriter(w, HeaderOf(snap.System(), a), a.Keys)
	if err != nil {
		return nil, err
	}
	if err := snap.Records(b.record); err != nil {
		return nil, err
	}
	return b.Close()
}

// count adds a record to the trailer's counts.
func count(t *pb.BackupTrailer, r *logpb.StateRecord) {
	t.Records++
	switch r := r.Record.(type) {
	case *logpb.StateRecord_Node:
		t.Nodes++
	case *logpb.StateRecord_Edge:
		t.Edges++
	case *logpb.StateRecord_Session:
		t.Sessions++
	case *logpb.StateRecord_Events:
		t.Events += uint64(len(r.Events.Events))
	case *logpb.StateRecord_Outcome:
		t.Outcomes++
	}
}

func sameCounts(a, b *pb.BackupTrailer) bool {
	return a.Records == b.Records && a.Nodes == b.Nodes && a.Edges == b.Edges && a.Sessions == b.Sessions && a.Events == b.Events &&
		a.Outcomes == b.Outcomes && a.Entries == b.Entries && a.Commands == b.Commands
}

// Load loads a full backup into an empty store and returns the system row, which still has the source's identity. The
// store counts as empty until the whole file has been read and verified, and must be discarded if the load fails.
// progress, if not nil, is called with the number of bytes read; its error aborts the load.
func Load(b *Reader, s *store.Store, progress func(bytes int64) error) (store.System, error) {
	h := b.Header()
	if h.FeatureLevel > fsm.FeatureLevel {
		return store.System{}, fmt.Errorf("backup has feature level %d, this release supports %d: %w", h.FeatureLevel, fsm.FeatureLevel, ErrVersion)
	}
	l, err := s.Load()
	if err != nil {
		return store.System{}, err
	}
	defer l.Close()
	trailer, err := b.records(func(r *logpb.StateRecord) error {
		if progress != nil && b.count.Records%1024 == 0 {
			if err := progress(b.Offset()); err != nil {
				return err
			}
		}
		return l.Put(r)
	})
	if err != nil {
		return store.System{}, err
	}
	if err := l.Check(); err != nil {
		return store.System{}, fmt.Errorf("backup contents: %v: %w", err, ErrDamaged)
	}
	if err := agree(h, trailer, l); err != nil {
		return store.System{}, fmt.Errorf("backup contents: %v: %w", err, ErrDamaged)
	}
	if err := l.Commit(); err != nil {
		return store.System{}, err
	}
	return l.System(), nil
}

// agree checks that the header and the trailer match the loaded records.
func agree(h *pb.BackupHeader, t *pb.BackupTrailer, l *store.Load) error {
	sys := l.System()
	sameCluster := sys.ClusterID == h.ClusterId && formatLineage(sys.Lineage) == h.Lineage
	if sys.FeatureLevel != h.FeatureLevel || !sameCluster || uint64(fsm.Revision(sys)) != h.Revision {
		return errors.New("its header does not match its records")
	}
	if digest := fsm.Digest(sys); l.Compares() && (!bytes.Equal(h.Digest, digest[:]) || !bytes.Equal(t.Digest, digest[:])) {
		return fmt.Errorf("its records have the digest %x, its header says %x and its trailer %x", digest, h.Digest, t.Digest)
	}
	return nil
}
