package backup

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Until is the restore target. At most one field is set; the zero value restores everything available.
type Until struct {
	// Revision is the last revision to apply, inclusive.
	Revision graph.Revision
	// Instant is the latest commit timestamp to apply, in Unix nanoseconds.
	Instant int64
}

// tally adds an entry and its commands to the trailer.
func tally(t *pb.BackupTrailer, e *pb.BackupEntry) error {
	t.Entries++
	t.Revision, t.Digest = e.Revision, e.Digest
	if len(e.Data) == 0 {
		return nil
	}
	commands, err := fsm.DecodeEntry(e.Data)
	if err != nil {
		return fmt.Errorf("entry at revision %d: %w: %w", e.Revision, err, ErrDamaged)
	}
	t.Commands += uint64(len(commands))
	last := nanos(t.Instant)
	for _, c := range commands {
		last = max(last, c.Stamp)
	}
	t.Instant = graph.Timestamp(last)
	return nil
}

// Limits of one apply batch.
const (
	batchEntries = 256
	batchBytes   = 4 << 20
	// Once a batch has fewEntries entries, it ends at the next entry that carries a digest.
	fewEntries = 32
)

// A Replay applies the entries of increments to a loaded store, in order and without gaps. It compares the state digest
// with the source's whenever a batch ends at an entry that carries one.
type Replay struct {
	machine *fsm.Machine
	until   Until
	// last is the revision of the last entry queued, and instant the commit timestamp of the last command.
	last    graph.Revision
	instant int64
	done    bool

	batch []fsm.LogEntry
	bytes int
	// digest is the source's state digest after the last entry of the batch, if known.
	digest []byte
}

// NewReplay starts a replay on a freshly loaded machine. It fails if the state is already past the restore target.
func NewReplay(m *fsm.Machine, until Until) (*Replay, error) {
	sys := m.Store().System()
	r := &Replay{machine: m, until: until, last: fsm.Revision(sys), instant: sys.Instant}
	switch {
	case until.Revision != 0 && until.Revision < r.last:
		return nil, fmt.Errorf("the backup is at revision %d, after %d: use an earlier full backup", r.last, until.Revision)
	case until.Instant != 0 && until.Instant < r.instant:
		return nil, fmt.Errorf("the backup was taken at %s, after %s: use an earlier full backup", moment(r.instant), moment(until.Instant))
	}
	r.done = until.Revision == r.last
	return r, nil
}

func moment(ns int64) string {
	return graph.Timestamp(ns).AsTime().Format("2006-01-02T15:04:05.999999999Z07:00")
}

// Done reports whether the restore target has been reached.
func (r *Replay) Done() bool { return r.done }

// errDone stops reading a file early.
var errDone = errors.New("restore target reached")

// File applies an increment, which must begin where the last one ended or before.
func (r *Replay) File(b *Reader) error {
	if r.done {
		return nil
	}
	h, sys := b.Header(), r.machine.Store().System()
	switch {
	case h.ClusterId != sys.ClusterID || h.Lineage != formatLineage(sys.Lineage):
		return fmt.Errorf("the increment belongs to cluster %s and lineage %s, but the backup to %s and %s", h.ClusterId, h.Lineage, sys.ClusterID, formatLineage(sys.Lineage))
	case h.Revision > uint64(r.last):
		return fmt.Errorf("the increment begins after revision %d, but the preceding file ends at %d: entries are missing", h.Revision, r.last)
	}
	_, err := b.Entries(r.entry)
	if errors.Is(err, errDone) {
		return nil
	}
	return err
}

// entry queues the next entry, skipping those that the state already includes.
func (r *Replay) entry(e *pb.BackupEntry) error {
	if e.Revision <= uint64(r.last) {
		return nil
	}
	if r.until.Revision != 0 && e.Revision > uint64(r.until.Revision) {
		r.done = true
		return errDone
	}
	data, digest, err := r.cut(e)
	if err != nil {
		return err
	}
	if r.done && data == nil {
		return errDone
	}
	base := r.machine.Store().System().Base
	r.batch = append(r.batch, fsm.LogEntry{Index: e.Revision - base, Data: data})
	r.last = graph.Revision(e.Revision)
	r.digest = digest
	r.bytes += len(data)
	r.done = r.done || e.Revision == uint64(r.until.Revision)
	isFull := len(r.batch) >= batchEntries || r.bytes >= batchBytes
	endsAtDigest := len(digest) > 0 && len(r.batch) >= fewEntries
	if isFull || endsAtDigest {
		if err := r.flush(); err != nil {
			return err
		}
	}
	if r.done {
		return errDone
	}
	return nil
}

// cut returns the data of an entry without the commands past the restore target, or nil if none remain.
func (r *Replay) cut(e *pb.BackupEntry) (data, digest []byte, err error) {
	if len(e.Data) == 0 {
		return nil, e.Digest, nil
	}
	commands, err := fsm.DecodeEntry(e.Data)
	if err != nil {
		return nil, nil, fmt.Errorf("entry at revision %d: %w: %w", e.Revision, err, ErrDamaged)
	}
	for i, c := range commands {
		next := max(c.Stamp, r.instant+1) // as apply does
		if r.until.Instant != 0 && next > r.until.Instant {
			return r.part(commands[:i], e)
		}
		r.instant = next
	}
	return e.Data, e.Digest, nil
}

// part ends the replay within an entry, and re-encodes the entry with only the wanted commands.
func (r *Replay) part(wanted []*logpb.Stamped, e *pb.BackupEntry) ([]byte, []byte, error) {
	r.done = true
	if len(wanted) == 0 {
		return nil, nil, nil
	}
	data, err := fsm.EncodeEntry(wanted)
	if err != nil {
		return nil, nil, fmt.Errorf("part of the entry at revision %d: %w", e.Revision, err)
	}
	return data, nil, nil
}

// Finish applies the queued entries. It fails if a target revision was not reached. Not reaching a target time is no
// error, because there may have been no further commands before it.
func (r *Replay) Finish() error {
	if err := r.flush(); err != nil {
		return err
	}
	if r.until.Revision != 0 && !r.done {
		return fmt.Errorf("the backup ends at revision %d, before %d", r.last, r.until.Revision)
	}
	return nil
}

// flush applies the batch and compares the state digest with the source's. A panic in apply is reported as corruption.
func (r *Replay) flush() (err error) {
	if len(r.batch) == 0 {
		return nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("entries up to revision %d cannot be applied: %v: %w", r.last, p, ErrDamaged)
		}
	}()
	r.machine.Apply(r.batch)
	r.batch, r.bytes = r.batch[:0], 0
	if got := fsm.Digest(r.machine.Store().System()); len(r.digest) > 0 && !bytes.Equal(r.digest, got[:]) {
		return fmt.Errorf("at revision %d the source had the digest %x, replaying gives %x: %w", r.last, r.digest, got, ErrDamaged)
	}
	return nil
}

// nanos converts a timestamp to Unix nanoseconds. It returns 0 for nil.
func nanos(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	return t.AsTime().UnixNano()
}
