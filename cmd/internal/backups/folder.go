package backups

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Folder holds the backups of one cluster and lineage, as files:
//
//	full-<lineage>-<revision>.mgb             the state at a revision, in 16 hexadecimal digits
//	log-<lineage>-<revision>-<revision>.mgb   the entries after one revision up to another
//	backup-<time>-<lineage>-<revision>.mgb    the state at a revision; the cluster's leader writes and deletes it
//	.backup-…                                 an incomplete file; the next Follower removes it
//	LOCK                                      held by the Follower that writes to the directory
type Folder string

var backupName = regexp.MustCompile(`^(full-[0-9a-f]{8}-[0-9a-f]{16}|backup-[0-9TZ]{16}-[0-9a-f]{8}-[0-9a-f]{16}|log-[0-9a-f]{8}-[0-9a-f]{16}-[0-9a-f]{16})\.mgb$`)

// nameOf is the name of a file in a folder.
func nameOf(f backup.File) string {
	if f.Header.Kind == pb.BackupKind_BACKUP_KIND_FULL {
		return fmt.Sprintf("full-%s-%016x.mgb", f.Header.Lineage, f.Header.Revision)
	}
	return fmt.Sprintf("log-%s-%016x-%016x.mgb", f.Header.Lineage, f.Header.Revision, f.Trailer.Revision)
}

// A Damaged file has an invalid header or trailer.
type Damaged struct {
	Name string
	Err  error
}

// Files returns the directory's backups, ordered by name, and those whose metadata is unreadable. It ignores other
// files. A missing directory has no backups.
func (f Folder) Files() (files []backup.File, damaged []Damaged, err error) {
	entries, err := os.ReadDir(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("backup directory: %w", err)
	}
	for _, e := range entries {
		if !backupName.MatchString(e.Name()) || !e.Type().IsRegular() {
			continue
		}
		file, err := Look(filepath.Join(string(f), e.Name()))
		if err != nil {
			damaged = append(damaged, Damaged{e.Name(), err})
			continue
		}
		files = append(files, file)
	}
	return files, damaged, nil
}

// Look reads a backup file's metadata. The result's name is the path.
func Look(path string) (backup.File, error) {
	in, err := os.Open(path)
	if err != nil {
		return backup.File{}, err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return backup.File{}, err
	}
	header, trailer, err := backup.Ends(in, info.Size())
	if err != nil {
		return backup.File{}, fmt.Errorf("%s: %w", path, err)
	}
	return backup.File{Name: path, Header: header, Trailer: trailer}, nil
}

// clear removes the files that a killed process left unfinished.
func (f Folder) clear() error {
	entries, err := os.ReadDir(string(f))
	if err != nil {
		return fmt.Errorf("backup directory: %w", err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), temporaryPrefix) && e.Type().IsRegular() {
			if err := os.Remove(filepath.Join(string(f), e.Name())); err != nil {
				return fmt.Errorf("backup directory: %w", err)
			}
		}
	}
	return nil
}
