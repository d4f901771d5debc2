package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A File is the metadata of a backup file.
type File struct {
	Name    string
	Header  *pb.BackupHeader
	Trailer *pb.BackupTrailer
}

// full reports whether f is a full backup.
func (f File) full() bool { return f.Header.GetKind() == pb.BackupKind_BACKUP_KIND_FULL }

// fits reports whether f is a full backup taken at or before the restore target.
func (f File) fits(until Until) bool {
	if !f.full() {
		return false
	}
	withinRevision := until.Revision == 0 || f.Header.Revision <= uint64(until.Revision)
	withinTime := until.Instant == 0 || nanos(f.Header.Instant) <= until.Instant
	return withinRevision && withinTime
}

// ErrNoFull is wrapped by the error of [Choose] when there is no full backup to begin with.
var ErrNoFull = errors.New("no suitable full backup")

// A Choice is the set of files that a restore reads.
type Choice struct {
	Full File
	// Increments follow it, in order.
	Increments []File
	// Issued is the highest revision recorded in any of the files.
	Issued graph.Revision
}

// Choose finds the latest full backup at or before the restore target, and the increments from there to the target. If
// from is not nil, it is used as the full backup. Choose fails if the files belong to different clusters or cluster
// epochs (lineages), or if entries before the target are missing.
func Choose(files []File, from *File, until Until) (Choice, error) {
	var c Choice
	if from != nil {
		c.Full = *from
		if !from.fits(until) {
			return c, fmt.Errorf("%s is not a full backup from before the restore target: %w", from.Name, ErrNoFull)
		}
	}
	found := from != nil
	for _, f := range files {
		if from != nil || !f.fits(until) {
			continue
		}
		if !found || f.Header.Revision > c.Full.Header.Revision {
			c.Full, found = f, true
		}
	}
	if !found {
		return c, tooEarly(files)
	}
	c.Issued = graph.Revision(c.Full.Header.Revision)
	var increments []File
	for _, f := range files {
		if f.Header.ClusterId != c.Full.Header.ClusterId || f.Header.Lineage != c.Full.Header.Lineage {
			return c, fmt.Errorf("%s belongs to cluster %s and lineage %s, but %s to %s and %s: keep them in separate directories",
				f.Name, f.Header.ClusterId, f.Header.Lineage, c.Full.Name, c.Full.Header.ClusterId, c.Full.Header.Lineage)
		}
		c.Issued = max(c.Issued, graph.Revision(f.Header.Revision), graph.Revision(f.Trailer.GetRevision()))
		if !f.full() {
			increments = append(increments, f)
		}
	}
	last, instant, err := c.follow(increments, until)
	reachedTime := until.Instant != 0 && instant >= until.Instant
	if err != nil || until.Revision != 0 || reachedTime {
		return c, err
	}
	return c, gap(files, last, instant)
}

// gap refuses to stop at revision last if a full backup contains later commands, because some of them may precede the
// target time. A backup that is ahead only by empty entries, which every election appends, has the same state.
func gap(files []File, last uint64, instant int64) error {
	for _, f := range files {
		if f.full() && f.Header.Revision > last && nanos(f.Header.Instant) > instant {
			return fmt.Errorf("entries after revision %d (%s) are missing, and %s continues up to revision %d: restore what is available with --until %d, or start from a later full backup",
				last, moment(instant), f.Name, f.Header.Revision, last)
		}
	}
	return nil
}

// tooEarly returns an error that wraps ErrNoFull and gives the revision and time of the earliest full backup.
func tooEarly(files []File) error {
	var first *pb.BackupHeader
	for _, f := range files {
		if f.full() && (first == nil || f.Header.Revision < first.Revision) {
			first = f.Header
		}
	}
	if first == nil {
		return fmt.Errorf("%w: none found", ErrNoFull)
	}
	return fmt.Errorf("%w: the earliest is at revision %d (%s)", ErrNoFull, first.Revision, first.Instant.AsTime().Format(time.RFC3339Nano))
}

// follow chains increments to the full backup, and returns the revision and commit timestamp that they reach.
func (c *Choice) follow(increments []File, until Until) (last uint64, instant int64, err error) {
	slices.SortFunc(increments, func(a, b File) int {
		return cmp.Or(cmp.Compare(a.Header.Revision, b.Header.Revision), cmp.Compare(b.Trailer.GetRevision(), a.Trailer.GetRevision()))
	})
	last, instant = c.Full.Header.Revision, nanos(c.Full.Header.Instant)
	for _, f := range increments {
		reachedRevision := until.Revision != 0 && last >= uint64(until.Revision)
		passedTime := until.Instant != 0 && instant > until.Instant
		if reachedRevision || passedTime || f.Trailer.GetRevision() <= last {
			continue
		}
		if f.Header.Revision > last {
			return last, instant, fmt.Errorf("entries after revision %d and up to %d are missing before %s: restore up to revision %d with --until, or from a later full backup",
				last, f.Header.Revision, f.Name, last)
		}
		c.Increments = append(c.Increments, f)
		last, instant = f.Trailer.GetRevision(), max(instant, nanos(f.Trailer.GetInstant()))
	}
	if until.Revision != 0 && last < uint64(until.Revision) {
		return last, instant, fmt.Errorf("the backup ends at revision %d, before %d", last, until.Revision)
	}
	return last, instant, nil
}
