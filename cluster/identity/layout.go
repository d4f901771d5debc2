package identity

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// LockName is the name of the data directory's lock file.
const LockName = "LOCK"

// OperatorKeyName is the name of the file with the API key that a single server generates in its data directory.
const OperatorKeyName = "operator.key"

// Names of the entries in a data directory.
const (
	metaName = "meta.json"
	raftName = "raft"
	rowsName = "store"
	// fetchedName holds a downloaded backup during a restore.
	fetchedName = "fetched"
)

const (
	folderMode = 0o700
	fileMode   = 0o600
)

// Folder is the path of a data directory, which contains:
//
//	meta.json             the node and cluster identity
//	LOCK                  locked while a process uses the directory
//	raft/                 the Raft log and vote
//	store/                the state machine's rows and staging files
//	committed             the latest log entry that a member knows to be committed
//	snapshot-meta         the index, term and configuration of a member's latest snapshot
//	role                  the role that an operator assigned
//	removed               removed nodes that could not be notified
//	intended-size         the intended number of voters
//	store.damage          marker: the store is corrupt
//	store.damaged-<time>  a corrupt store that was moved aside
//	quarantine            marker: the state diverged from that of the other members
//	restoring             marker: a restore has begun, and is unfinished if meta.json is missing
//	fetched/              a downloaded backup, deleted after the restore
//	ballast               reserved disk space (package reserve)
type Folder string

// Raft returns the directory of the Raft log and vote.
func (f Folder) Raft() string { return filepath.Join(string(f), raftName) }

// Store returns the directory of the store.
func (f Folder) Store() string { return filepath.Join(string(f), rowsName) }

// Fetched returns the directory that a backup is downloaded to for a restore. It is inside the data directory, the only
// location that can be expected to be writable and large enough.
func (f Folder) Fetched() string { return filepath.Join(string(f), fetchedName) }

// Meta is the path of meta.json.
func (f Folder) Meta() string { return filepath.Join(string(f), metaName) }

// Make creates the directory and its subdirectories with owner-only access. Existing contents are kept.
func (f Folder) Make() error {
	for _, dir := range []string{string(f), f.Raft(), f.Store()} {
		if err := os.MkdirAll(dir, folderMode); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return durable.SyncDir(string(f))
}
