package transfer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// History gives BackupService.Follow access to this node's log.
type History interface {
	// Entries returns applied entries in order, from the one following index after up to last. It stops once they total
	// the given bytes, but returns at least one. The error wraps fsm.ErrCompacted if the first has been compacted.
	Entries(after, last uint64, bytes int) ([]fsm.LogEntry, error)
}

// maxBackups bounds concurrent full backups: each has a compressor, which takes a few MiB and a CPU.
const maxBackups = 4

// backupChunk and entriesChunk are the bytes of a backup and of log entries in one message. One entry may exceed that.
const (
	backupChunk  = 256 << 10
	entriesChunk = 1 << 20
)

// BackupService implements BackupService.
type BackupService struct {
	graphgrpc.UnimplementedBackupServiceServer
	Engine *txn.Engine
	// These are documented in rpc.Config.
	NodeID, Version  string
	History          History
	WaitLogApplied   func(context.Context) error
	EncryptedAtRest  bool
	BackupKeys       *keyring.Keyring
	HasGeneratedKey  bool
	BackupRepository string

	// inFlight counts the running full backups.
	inFlight atomic.Int64
}

// Create streams a full backup of one snapshot, at the client's pace. It holds only the snapshot and a few blocks.
func (b *BackupService) Create(req *pb.CreateBackupRequest, stream grpc.ServerStreamingServer[pb.CreateBackupResponse]) error {
	defer b.inFlight.Add(-1)
	if b.inFlight.Add(1) > maxBackups {
		return admission.ErrTooManySnapshots
	}
	if err := b.checkNotBehindLog(stream.Context()); err != nil {
		return err
	}
	st, err := b.Engine.BeginStreamRead(stream.Context())
	if err != nil {
		return err
	}
	defer st.Close()
	about := backup.About{
		NodeID: b.NodeID, CreatedBy: b.Version, Created: time.Now(),
		HasGeneratedKey: b.HasGeneratedKey, Repository: b.BackupRepository,
	}
	if !req.GetPlaintext() {
		about.Keys = b.BackupKeys
	}
	if err := stream.Send(&pb.CreateBackupResponse{Header: backup.HeaderOf(st.System(), about)}); err != nil {
		return err
	}
	out := bufio.NewWriterSize(chunks{stream}, backupChunk)
	if _, err := backup.Full(out, st.Snapshot, about); err != nil {
		return err
	}
	return out.Flush()
}

// logAppliedTimeout is how long a backup waits for the node to apply its log. It outlasts an election.
const logAppliedTimeout = 5 * time.Second

var errBehindLog = &graph.Error{Kind: graph.Precondition, Reason: "BACKUP_BEHIND_LOG",
	Message: "the backup would lack writes that are in this node's log and may have been acknowledged: retry once the node " +
		"has a leader and has caught up; if the quorum is lost for good, stop the node and run `memory-graph cluster recover`"}

// checkNotBehindLog refuses a backup that would silently omit the end of this node's log. A linearizable backup needs
// no check, because it has every acknowledged write.
func (b *BackupService) checkNotBehindLog(ctx context.Context) error {
	if b.WaitLogApplied == nil || txn.CallOf(ctx).Consistency == txn.Linearizable {
		return nil
	}
	return b.Engine.WithRequestTimeout(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, logAppliedTimeout)
		defer cancel()
		err := b.WaitLogApplied(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return errBehindLog
		}
		return err
	})
}

// chunks sends what is written as messages of a bounded size.
type chunks struct {
	stream grpc.ServerStreamingServer[pb.CreateBackupResponse]
}

func (c chunks) Write(p []byte) (int, error) {
	for sent := 0; sent < len(p); {
		if err := c.stream.Context().Err(); err != nil {
			return sent, context.Cause(c.stream.Context())
		}
		part := p[sent:min(sent+backupChunk, len(p))]
		if err := c.stream.Send(&pb.CreateBackupResponse{Chunk: part}); err != nil {
			return sent, err
		}
		sent += len(part)
	}
	return len(p), nil
}

// errNoHistory refuses to follow the log of a server that was given none.
var errNoHistory = &graph.Error{Kind: graph.Precondition, Reason: "NO_LOG", Message: "this server has no log to follow"}

// errEncryptionRequired keeps a client without a key from storing an encrypted node's log in plaintext.
var errEncryptionRequired = &graph.Error{Kind: graph.Precondition, Field: "plaintext", Reason: "ENCRYPTION_REQUIRED",
	Message: "plaintext: this node encrypts its data at rest, so increments must be encrypted too: use --encryption-key-file"}

// Follow streams committed entries. It holds no snapshot between messages, so its reader may be arbitrarily slow until
// the log is compacted past its position.
func (b *BackupService) Follow(req *pb.FollowBackupRequest, stream grpc.ServerStreamingServer[pb.FollowBackupResponse]) error {
	ctx := stream.Context()
	if b.History == nil {
		return errNoHistory
	}
	if b.EncryptedAtRest && !req.GetPlaintext() {
		return errEncryptionRequired
	}
	if req.UntilNow {
		if err := b.checkNotBehindLog(ctx); err != nil {
			return err
		}
	}
	st, err := b.Engine.BeginStreamRead(ctx)
	if err != nil {
		return err
	}
	st.Close()
	sys := st.System()
	f := &logFollower{
		machine: b.Engine.Machine, history: b.History, send: stream.Send, after: graph.Revision(req.AfterRevision), request: req,
	}
	if err := f.sameHistory(sys); err != nil {
		return err
	}
	if f.after > st.Revision {
		return &graph.Error{Kind: graph.OutOfRange, Field: afterRevisionField, Reason: "REVISION_NOT_YET",
			Message: fmt.Sprintf("%s: revision %d does not exist yet: the graph is at revision %d", afterRevisionField, f.after, st.Revision)}
	}
	if err := stream.SendHeader(nil); err != nil { // the caller learns that the stream was accepted
		return err
	}
	return f.follow(ctx, st.Revision)
}

const afterRevisionField = "after_revision"

// A logFollower sends the entries after a revision to one caller.
type logFollower struct {
	machine *fsm.Machine
	history History
	send    func(*pb.FollowBackupResponse) error
	after   graph.Revision
	request *pb.FollowBackupRequest
}

// sameHistory refuses a revision from another cluster or lineage.
func (f *logFollower) sameHistory(sys store.System) error {
	if given := f.request.ClusterId; given != sys.ClusterID {
		return &graph.Error{Kind: graph.Precondition, Field: "cluster_id", Reason: "OTHER_CLUSTER",
			Message: fmt.Sprintf("cluster_id: is %q, but this cluster is %s", txn.ClipField(given), sys.ClusterID)}
	}
	if current := txn.FormatLineage(sys.Lineage); f.request.Lineage != current {
		return &txn.MetadataError{
			Err: &graph.Error{Kind: graph.Precondition, Field: "lineage", Reason: graph.ReasonLineage, Message: "lineage: is " +
				txn.ClipField(f.request.Lineage) + ", but the graph has since been restored or recovered and has lineage " + current},
			Metadata: map[string]string{"lineage": current},
		}
	}
	return nil
}

// follow sends the applied entries and waits for more, unless the caller asked to stop at the current revision.
func (f *logFollower) follow(ctx context.Context, now graph.Revision) error {
	for {
		changed := f.machine.Changed()
		sys := f.machine.Store().System()
		if err := f.sameHistory(sys); err != nil {
			return err
		}
		if err := f.upTo(ctx, sys); err != nil {
			return err
		}
		if f.request.UntilNow && f.after >= now {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// upTo sends the entries up to a state. The last entry carries the digest of that state.
func (f *logFollower) upTo(ctx context.Context, sys store.System) error {
	digest := fsm.Digest(sys)
	for f.after < fsm.Revision(sys) {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		if uint64(f.after) < sys.Base {
			return compacted(f.after, fmt.Errorf("revisions of this lineage begin at %d: %w", sys.Base+1, fsm.ErrCompacted))
		}
		entries, err := f.history.Entries(uint64(f.after)-sys.Base, sys.Applied, entriesChunk)
		if err != nil {
			return compacted(f.after, err)
		}
		if len(entries) == 0 { // this node received them as part of a snapshot
			return compacted(f.after, fsm.ErrCompacted)
		}
		m := &pb.FollowBackupResponse{}
		for _, e := range entries {
			f.after = graph.Revision(e.Index + sys.Base)
			m.Entries = append(m.Entries, &pb.BackupEntry{Revision: uint64(f.after), Data: e.Data})
		}
		if f.after == fsm.Revision(sys) {
			m.Entries[len(m.Entries)-1].Digest = digest[:]
		}
		if err := f.send(m); err != nil {
			return err
		}
	}
	return nil
}

// compacted returns the error for entries after a revision that could not be read.
func compacted(after graph.Revision, err error) error {
	if !errors.Is(err, fsm.ErrCompacted) {
		return fmt.Errorf("log after revision %d: %w", after, err)
	}
	return &graph.Error{Kind: graph.OutOfRange, Field: afterRevisionField, Reason: "LOG_COMPACTED",
		Message: fmt.Sprintf("%s: the log of this node has been compacted past revision %d; take a full backup", afterRevisionField, after)}
}
