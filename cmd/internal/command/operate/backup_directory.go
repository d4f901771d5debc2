package operate

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A backupDirectory is every backup in a directory, whatever its file name.
type backupDirectory struct {
	path string
	// files are the readable backups. managed are those among them that backup follow or the scheduler has named.
	files, managed []backup.File
	damaged        []backups.Damaged
}

// readBackupDirectory reads the header and trailer of each file. A file that has none counts as a damaged backup if its
// name ends in .mgb, and is ignored otherwise. Hidden files are backups that are still being written.
func readBackupDirectory(path string) (backupDirectory, error) {
	d := backupDirectory{path: path}
	entries, err := os.ReadDir(path)
	if err != nil {
		return d, fmt.Errorf("backup directory: %w", err)
	}
	if d.managed, d.damaged, err = backups.Folder(path).Files(); err != nil {
		return d, err
	}
	d.files = slices.Clone(d.managed)
	seen := map[string]bool{}
	for _, f := range d.managed {
		seen[filepath.Base(f.Name)] = true
	}
	for _, f := range d.damaged {
		seen[f.Name] = true
	}
	for _, e := range entries {
		name := filepath.Join(path, e.Name())
		if seen[e.Name()] || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
			continue
		}
		if f, err := backups.Look(name); err == nil {
			d.files = append(d.files, f)
		} else if strings.EqualFold(filepath.Ext(name), ".mgb") {
			d.damaged = append(d.damaged, backups.Damaged{Name: e.Name(), Err: err})
		}
	}
	return d, nil
}

func isIncrement(f backup.File) bool {
	return f.Header.GetKind() == pb.BackupKind_BACKUP_KIND_INCREMENT
}

// gap returns why a restore cannot get from the last full backup to the last increment. Full backups that a person has
// named stand alone, so those of other clusters may share the directory. So do all full backups if there is no increment:
// a repository of scheduled backups has several lineages after a recovery or a restore.
func (d backupDirectory) gap() error {
	if !slices.ContainsFunc(d.managed, isIncrement) {
		return nil
	}
	lineage := d.managed[0].Header.GetLineage()
	chain := slices.Clone(d.managed)
	for _, f := range d.files[len(d.managed):] {
		if f.Header.GetLineage() == lineage && !slices.ContainsFunc(d.managed, func(f backup.File) bool { return !isIncrement(f) }) {
			chain = append(chain, f)
		}
	}
	_, err := backup.Choose(chain, nil, backup.Until{})
	return err
}

// planRestore sets the full backup of r to the latest one in the directory that is not past r.Until, and its increments to
// those in the directory, unless r has some. Of scheduled backups it uses only the verified ones, and if it chooses one,
// it returns the directory's URL.
func (d backupDirectory) planRestore(ctx context.Context, r *backups.Restore) (scheduledAt string, err error) {
	states, err := statesIn(ctx, d.path)
	if err != nil {
		return "", err
	}
	usable := slices.DeleteFunc(slices.Clone(d.files), func(f backup.File) bool {
		state, scheduled := states[filepath.Base(f.Name)]
		return scheduled && state != string(depot.Good)
	})
	switch {
	case len(d.damaged) > 0: // it may be the latest
		return "", fmt.Errorf("%w; name the FILE to restore instead of its directory, or use --follow", d.damaged[0].Err)
	case len(d.files) == 0:
		return "", fmt.Errorf("%s contains no backups", d.path)
	case len(usable) == 0:
		return "", fmt.Errorf("%s has %s, but none is verified: name the one to restore", d.path,
			plural.Count(len(d.files), "backup"))
	}
	for _, f := range usable {
		if f.Header.GetLineage() != usable[0].Header.GetLineage() {
			return "", fmt.Errorf("%s and %s are backups of different cluster histories (lineages): name the one to restore", usable[0].Name, f.Name)
		}
	}
	choice, err := backup.Choose(usable, nil, r.Until)
	if err != nil {
		return "", fmt.Errorf("%s: %w", d.path, err)
	}
	for _, f := range choice.Increments {
		if !slices.ContainsFunc(d.managed, func(m backup.File) bool { return m.Name == f.Name }) {
			return "", fmt.Errorf("%s is an increment that was renamed or linked: restore needs the file under its original name", f.Name)
		}
	}
	r.Full = choice.Full.Name
	if r.Folder == "" && slices.ContainsFunc(d.managed, isIncrement) {
		r.Folder = backups.Folder(d.path)
	}
	if _, scheduled := states[filepath.Base(r.Full)]; !scheduled {
		return "", nil
	}
	absolute, err := filepath.Abs(d.path)
	return cli.FileURL(absolute), err
}
