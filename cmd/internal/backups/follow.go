package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Defaults of a Follower.
const (
	// DefaultEvery is how long entries are collected into one increment. It bounds the data lost if the cluster is
	// lost.
	DefaultEvery = 10 * time.Second
	// DefaultBytes is the size, in bytes received, at which an increment is finished early.
	DefaultBytes = 64 << 20
)

const (
	// maxMessageBytes bounds a message: an entry may have 8 MiB and more.
	maxMessageBytes = 32 << 20
	// Bounds of the reconnect backoff, and the limit on attempts before the first successful connection.
	shortestPause = 100 * time.Millisecond
	longestPause  = 5 * time.Second
	firstTries    = 10
)

// A Follower keeps a backup directory current, with a full backup followed by increments.
type Follower struct {
	Client graphgrpc.BackupServiceClient
	Folder Folder
	// Every and Bytes are the age and size at which a non-empty increment is finished; 0 uses the default.
	Every time.Duration
	Bytes int64
	// FullEvery is the age of the last full backup at which another is taken. With 0, increments accumulate forever.
	FullEvery time.Duration
	// Once stops after all previously acknowledged writes are saved, instead of waiting for more.
	Once bool
	// Report receives progress messages. It is required.
	Report func(text string)
	// Took is called for each new file. It may be nil.
	Took func(backup.File)
	// Version of the program, written into increments.
	Version string
	// Keys encrypt new files under their active key. A node that is encrypted at rest refuses a follower without keys.
	Keys *keyring.Keyring

	// fullAt is when this follower took its last full backup, by its own clock.
	fullAt time.Time
	// skip is the revision of a full backup whose preceding entries have been compacted.
	skip uint64
	// overtaken counts the consecutive full backups during which the log was compacted past their revision.
	overtaken int
}

// maxOvertaken bounds those backups: each is as large as the graph, and no increment can follow it.
const maxOvertaken = 3

// Run follows the log until ctx is done, and then stores what it has received and exits cleanly. After its first
// connection, it waits for unreachable servers.
func (f *Follower) Run(ctx context.Context) (err error) {
	f.Every = cmp.Or(f.Every, DefaultEvery)
	f.Bytes = cmp.Or(f.Bytes, DefaultBytes)
	if err := os.MkdirAll(string(f.Folder), 0o700); err != nil {
		return fmt.Errorf("backup directory: %w", err)
	}
	lock, err := identity.Acquire(identity.Folder(f.Folder))
	if err != nil {
		return fmt.Errorf("backup directory: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if err := f.Folder.clear(); err != nil {
		return err
	}
	reached := false
	for tries := 0; ; {
		at, err := f.position(ctx)
		if err == nil {
			reached = true
			var progressed bool
			if progressed, err = f.from(ctx, at); progressed {
				tries, f.overtaken = 0, 0
			}
		}
		switch again := f.again(err); {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			return nil // once
		case !again, tries >= firstTries && (!reached || f.Once):
			return err
		case status.Code(err) == codes.Unavailable:
			f.Report(fmt.Sprintf("server unavailable: %v; retrying", status.Convert(err).Message()))
			wait(ctx, min(shortestPause<<min(tries, 10), longestPause))
			tries++
		}
	}
}

// again reports whether an error is worth a retry.
func (f *Follower) again(err error) bool {
	return err == nil || status.Code(err) == codes.Unavailable || errors.Is(err, errFull)
}

// errFull requests a full backup, after which the directory is scanned again.
var errFull = errors.New("a full backup is needed")

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// A position is the revision up to which a directory is complete. It precedes the latest full backup if earlier entries
// are still missing.
type position struct {
	full     *pb.BackupHeader
	revision uint64
	instant  *timestamppb.Timestamp
}

// position returns where the directory ends. It takes a full backup if there is none that can be continued.
func (f *Follower) position(ctx context.Context) (position, error) {
	files, damaged, err := f.Folder.Files()
	if err != nil {
		return position{}, err
	}
	for _, d := range damaged {
		f.Report(fmt.Sprintf("skipping %s: %v", d.Name, d.Err))
	}
	if len(files) > 0 {
		chosen, err := backup.Choose(files, nil, backup.Until{})
		if err == nil {
			return f.end(chosen, files), nil
		}
		if several(files) {
			return position{}, err
		}
		f.Report(fmt.Sprintf("%v: taking a full backup", err))
	}
	full, err := f.full(ctx, files)
	if err != nil {
		return position{}, err
	}
	return position{full: full.Header, revision: full.Header.Revision, instant: full.Header.Instant}, nil
}

// end returns where to resume. If no increment follows the last full backup, it also requests the entries between the
// previous files and that backup, so that those points in time can be restored.
func (f *Follower) end(c backup.Choice, files []backup.File) position {
	at := position{full: c.Full.Header, revision: c.Full.Header.Revision, instant: c.Full.Header.Instant}
	if n := len(c.Increments); n > 0 {
		at.revision, at.instant = c.Increments[n-1].Trailer.Revision, c.Increments[n-1].Trailer.Instant
		return at
	}
	var before *backup.File
	for _, file := range files {
		if file.Trailer.Revision < at.revision && (before == nil || file.Trailer.Revision > before.Trailer.Revision) {
			before = &file
		}
	}
	if before != nil && f.skip < at.revision {
		at.revision, at.instant = before.Trailer.Revision, before.Trailer.Instant
	}
	return at
}

// several reports whether the files belong to more than one history.
func several(files []backup.File) bool {
	return slices.ContainsFunc(files[1:], func(g backup.File) bool { return !sameHistory(files[0], g) })
}

func sameHistory(a, b backup.File) bool {
	return a.Header.ClusterId == b.Header.ClusterId && a.Header.Lineage == b.Header.Lineage
}

// full adds a full backup to the directory. It must share the history of the existing files.
func (f *Follower) full(ctx context.Context, before []backup.File) (full backup.File, err error) {
	err = writeFile(filepath.Join(string(f.Folder), "full"), func(w io.Writer) (string, error) {
		if full, err = (Creator{Client: f.Client, Keys: f.Keys}).To(ctx, w); err != nil {
			return "", err
		}
		if len(before) > 0 && !sameHistory(before[0], full) {
			return "", fmt.Errorf("the directory has backups of cluster %s and lineage %s, but the server belongs to %s and %s: choose another directory",
				before[0].Header.ClusterId, before[0].Header.Lineage, full.Header.ClusterId, full.Header.Lineage)
		}
		return filepath.Join(string(f.Folder), nameOf(full)), nil
	})
	if err == nil {
		f.fullAt = time.Now()
		full.Name = filepath.Join(string(f.Folder), nameOf(full))
		f.took(full)
	}
	return full, err
}

func (f *Follower) took(file backup.File) {
	if f.Took != nil {
		f.Took(file)
	}
}

// from follows the log from a position. progressed is true if anything was received.
func (f *Follower) from(ctx context.Context, at position) (progressed bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := f.Client.Follow(ctx, &pb.FollowBackupRequest{
		ClusterId: at.full.ClusterId, Lineage: at.full.Lineage, AfterRevision: at.revision, UntilNow: f.Once,
		Plaintext: f.Keys != nil,
	}, grpc.MaxCallRecvMsgSize(maxMessageBytes))
	if err != nil {
		return false, err
	}
	came := make(chan received)
	go func() {
		defer close(came)
		for {
			m, err := stream.Recv()
			select {
			case came <- received{m, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	defer func() {
		cancel()
		for range came { // its goroutine ends with the stream
		}
	}()
	w := &increments{follower: f, position: at}
	progressed, err = f.gather(ctx, w, came)
	return progressed, f.explained(ctx, w.position, errors.Join(err, w.finish()))
}

type received struct {
	m   *pb.FollowBackupResponse
	err error
}

// gather writes the received entries, and finishes increments when they are due.
func (f *Follower) gather(ctx context.Context, w *increments, came <-chan received) (progressed bool, err error) {
	due := time.NewTicker(f.Every)
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return progressed, nil
		case <-due.C:
			if err := w.finish(); err != nil {
				return progressed, err
			}
			if f.stale(w.position.full) {
				return progressed, errFull
			}
		case r, ok := <-came:
			switch {
			case !ok || errors.Is(r.err, io.EOF):
				return progressed, nil
			case r.err != nil:
				return progressed, r.err
			}
			progressed = true
			if err := w.take(r.m.Entries); err != nil {
				return progressed, err
			}
		}
	}
}

// stale reports whether the next full backup is due.
func (f *Follower) stale(full *pb.BackupHeader) bool {
	taken := f.fullAt
	if taken.IsZero() {
		taken = full.GetCreated().AsTime()
	}
	return f.FullEvery > 0 && time.Since(taken) >= f.FullEvery
}

// explained maps a server's rejection to its remedy.
func (f *Follower) explained(ctx context.Context, at position, err error) error {
	switch {
	case errors.Is(err, errFull):
		return f.restartFromFull(ctx, fmt.Sprintf("the last full backup is %v old: taking another", f.FullEvery))
	case reasonOf(err) == "LOG_COMPACTED" && at.revision < at.full.Revision:
		f.Report(fmt.Sprintf("the log after revision %d has been compacted: nothing between it and the full backup at %d can be restored", at.revision, at.full.Revision))
		f.skip = at.full.Revision
		return errFull
	case reasonOf(err) == "LOG_COMPACTED" && f.overtaken == maxOvertaken:
		return errors.New("the cluster compacts its log before a full backup completes, so no increment can follow one: raise --trailing-logs")
	case reasonOf(err) == "LOG_COMPACTED":
		f.overtaken++
		return f.restartFromFull(ctx, fmt.Sprintf("the log after revision %d has been compacted: taking a full backup", at.revision))
	case status.Code(err) == codes.FailedPrecondition && reasonOf(err) != "ENCRYPTION_REQUIRED":
		return fmt.Errorf("the directory has backups of another cluster or lineage: choose another directory: %w", err)
	default:
		return err
	}
}

// restartFromFull takes a full backup, from which the next attempt continues.
func (f *Follower) restartFromFull(ctx context.Context, why string) error {
	f.Report(why)
	files, _, err := f.Folder.Files()
	if err == nil {
		_, err = f.full(ctx, files)
	}
	if err != nil {
		return err
	}
	return errFull
}

// reasonOf returns the reason in a server's error.
func reasonOf(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}
