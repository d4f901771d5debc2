package operate

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
)

// searchedLocation returns the directory or bucket URL from which a restore chooses a backup, or "" if the argument
// names one backup.
func searchedLocation(arg string) string {
	_, name := splitBackup(arg)
	switch {
	case cli.IsDirectory(arg), name == "" && cli.InBucket(arg):
		return arg
	case name == "" && strings.HasPrefix(arg, "file://"):
		return cli.LocalPath(arg)
	}
	return ""
}

// A skippedBackups lists the backups that a restore did not use although they may hold later data.
type skippedBackups struct {
	done  backups.Restored
	until backup.Until
	names []string
}

// warnOfSkipped prints and returns the skipped backups at the locations. The restore has succeeded, so a failure to list
// them is only a warning.
func warnOfSkipped(ctx context.Context, p *cli.Program, s skippedBackups, locations ...string) []string {
	for _, where := range locations {
		var err error
		if cli.InBucket(where) {
			err = s.addBucket(ctx, where)
		} else if where != "" {
			err = s.addDirectory(where)
		}
		if err != nil {
			fmt.Fprintln(p.Stderr, "warning: cannot check for newer backups:", render.Sanitize(err.Error()))
		}
	}
	slices.Sort(s.names)
	names := slices.Compact(s.names)
	for _, name := range names {
		fmt.Fprintf(p.Stderr, "warning: %s was not restored and may hold newer data\n", render.Sanitize(name))
	}
	if len(names) > 0 {
		fmt.Fprintln(p.Stderr, "check it with `memory-graph backup verify`, then restore a full backup by name, or increments with --follow")
	}
	return names
}

func (s *skippedBackups) addDirectory(path string) error {
	dir, err := readBackupDirectory(path)
	for _, f := range dir.files {
		end := max(f.Header.GetRevision(), f.Trailer.GetRevision())
		if s.isNewer(f.Header.GetLineage(), end, f.Header.GetInstant().AsTime().UnixNano()) && !s.wasUsed(f) {
			s.names = append(s.names, f.Name)
		}
	}
	for _, f := range dir.damaged { // its age is unknown
		s.names = append(s.names, filepath.Join(path, f.Name))
	}
	return err
}

func (s *skippedBackups) addBucket(ctx context.Context, where string) error {
	all, err := backupsAt(ctx, where)
	for _, b := range all {
		if s.isNewer(b.Lineage, b.Revision, b.Taken.UnixNano()) {
			s.names = append(s.names, strings.TrimSuffix(where, "/")+"/"+b.Name)
		}
	}
	return err
}

// wasUsed reports whether the restore read an increment, possibly only up to --until.
func (s *skippedBackups) wasUsed(f backup.File) bool {
	return slices.ContainsFunc(s.done.Increments, func(used backup.File) bool { return used.Name == f.Name })
}

// isNewer reports whether a backup is after the restored state and not after --until. Revisions of different lineages
// cannot be compared.
func (s *skippedBackups) isNewer(lineage string, revision uint64, instant int64) bool {
	switch {
	case s.until.Revision != 0 && revision > uint64(s.until.Revision), s.until.Instant != 0 && instant > s.until.Instant:
		return false
	case lineage != s.done.Full.Header.GetLineage():
		return instant > s.done.Source.Instant
	}
	return revision > uint64(fsm.Revision(s.done.Source))
}
