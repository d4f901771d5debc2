package identity

import (
	"fmt"
	"os"
	"path/filepath"
)

// LockName is the file by which a process holds a folder.
const LockName = "LOCK"

// Names in a data folder.
const (
	metaName = "meta.json"
	raftName = "raft"
	rowsName = "store"
	// fetchedName is for a backup from elsewhere while it is restored.
	fetchedName = "fetched"
)

const (
	folderMode = 0o700
	fileMode   = 0o600
)

// Folder is a data folder:
//
//	meta.json   who it belongs to
//	LOCK        held while a process uses the folder
//	raft/       the log and the vote
//	store/      the state machine's rows, and what it stages
//	committed   the latest log entry that a member knows to be committed
//	snapshot-meta          the index, term and configuration of a member's latest snapshot
//	role        the role that the node was given by order
//	removed     the nodes that operators have removed and that could not be told
//	store.damage           a note that the rows were found damaged
//	store.damaged-<moment> damaged rows that were moved aside
//	quarantine             a note that the state was found to differ from that of the others
//	restoring   a note that the folder is being made of a backup; without meta.json that was cut short
//	fetched/    a backup that was brought here to be restored; gone when that is done
//	ballast     room for a bad moment (package reserve)
type Folder string

// Raft is the folder for the log and the vote.
func (f Folder) Raft() string { return filepath.Join(string(f), raftName) }

// Store is the folder for the rows.
func (f Folder) Store() string { return filepath.Join(string(f), rowsName) }

// Fetched is the folder for a backup that is brought here to be restored: of all folders only this one is sure to be writable and to have room.
func (f Folder) Fetched() string { return filepath.Join(string(f), fetchedName) }

// Meta is the path of meta.json.
func (f Folder) Meta() string { return filepath.Join(string(f), metaName) }

// Make makes the folder and those in it, for this user only, and leaves what is there.
func (f Folder) Make() error {
	for _, dir := range []string{string(f), f.Raft(), f.Store()} {
		if err := os.MkdirAll(dir, folderMode); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return syncFolder(string(f))
}

func syncFolder(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}
