//go:build !wasip1

// Package inspect verifies the data directory of a stopped node.
//
// It reads and cross-checks meta.json, every page and entry of the Raft log, the vote, and every block and row of the
// store. Optionally it replays the log into an empty store and compares the result. It writes only lock files to the
// directory, uses bounded memory and continues after a finding. It does not repair anything.
package inspect

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// Fault kinds in addition to those that the store defines.
const (
	// FaultIdentity means that files belong to different nodes, or that their identity is unreadable.
	FaultIdentity store.Fault = "identity"
	// FaultLog means that a Raft log entry or the vote is corrupt. FaultGap means that entries are missing.
	FaultLog store.Fault = "log"
	FaultGap store.Fault = "log-gap"
	// FaultReplay means that replaying the log does not reproduce the stored state.
	FaultReplay store.Fault = "replay"
)

// ErrNotChecked is wrapped by errors that prevent an inspection from starting.
var ErrNotChecked = errors.New("nothing was checked")

// Stages of an inspection, for Options.Progress.
const (
	StageLog    = "log"
	StageFiles  = "files"
	StageRows   = "rows"
	StageReplay = "replay"
)

// Options of an inspection.
type Options struct {
	// Report is called once for each finding. It is required.
	Report func(store.Finding)
	// Progress, if not nil, receives a stage's progress in entries, bytes or rows; total is 0 if unknown. Returning an
	// error aborts the inspection.
	Progress func(stage string, done, total uint64) error
	// Replay applies the log to an empty store in a temporary directory under Scratch.
	Replay  bool
	Scratch string
	// CacheBytes is the size of the block cache; 0 selects a small default.
	CacheBytes int64
	// Keys decrypt an encrypted directory. The store of a replay is then encrypted too, under a random key.
	Keys *keyring.Keyring
}

// Log summarizes the inspected Raft log.
type Log struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Entries counts the readable entries, and Bytes is their size.
	Entries uint64 `json:"entries"`
	Bytes   uint64 `json:"bytes"`
	Term    uint64 `json:"term"`
}

// Replay is the result of a replay.
type Replay string

// The outcomes of a replay.
const (
	ReplayNotAsked Replay = "not asked for"
	ReplayTooShort Replay = "not possible: the log was cut, it no longer begins with the first entry"
	ReplayBroken   Replay = "not possible: log or store cannot be read"
	ReplayEqual    Replay = "the same state"
	ReplayDiffers  Replay = "another state"
)

// Report summarizes an inspection. Findings go to Options.Report instead.
type Report struct {
	Folder    string `json:"folder"`
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	Log       Log    `json:"log"`
	// Applied is the last entry in the store. The node applies those after it when it starts.
	Applied  uint64 `json:"applied"`
	Revision uint64 `json:"revision"`
	// Digest is the digest of the store's replicated state.
	Digest string        `json:"digest"`
	Files  int           `json:"files"`
	Bytes  int64         `json:"bytes"`
	Rows   store.Checked `json:"rows"`
	Replay Replay        `json:"replay"`
	// Replayed is the index of the last replayed entry, and ReplayedDigest the state digest after it.
	Replayed       uint64 `json:"replayed,omitempty"`
	ReplayedDigest string `json:"replayed_digest,omitempty"`
	// Leftovers are unused files, which the node deletes at startup.
	Leftovers []string `json:"leftovers,omitempty"`
}

// Folder inspects a data directory. It passes on an error from Options.Progress. The error wraps [ErrNotChecked] if the
// directory is in use, is not a data directory or needs a missing key.
func Folder(path string, o Options) (Report, error) {
	folder := identity.Folder(path)
	if err := isNode(folder); err != nil {
		return Report{}, fmt.Errorf("%w: %w", err, ErrNotChecked)
	}
	if err := identity.CheckKeys(folder, o.Keys); err != nil {
		return Report{}, fmt.Errorf("%w: %w", err, ErrNotChecked)
	}
	lock, err := identity.Acquire(folder)
	if err != nil {
		return Report{}, fmt.Errorf("%w: %w", err, ErrNotChecked)
	}
	i := &inspection{o: o, folder: folder}
	i.report.Folder, i.report.Replay = path, ReplayNotAsked
	err = i.all()
	return i.report, errors.Join(err, lock.Release())
}

// isNode returns an error if folder is not a data directory, so that no lock file is created in an unrelated one.
func isNode(folder identity.Folder) error {
	info, err := os.Stat(string(folder))
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", folder)
	}
	for _, part := range []string{folder.Meta(), folder.Raft(), folder.Store()} {
		if _, err := os.Stat(part); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fmt.Errorf("%s is not a data directory: it contains none of meta.json, raft and store", folder)
}

// inspection is the state of a running inspection.
type inspection struct {
	o      Options
	folder identity.Folder
	report Report

	meta   identity.Meta
	logs   *raftlog.Logs
	stable *raftlog.Stable
	// broken is true if the log is unreadable or corrupt, which rules out a replay.
	broken bool
}

func (i *inspection) fault(fault store.Fault, space, key, format string, args ...any) {
	i.o.Report(store.Finding{Fault: fault, Space: space, Key: key, Problem: fmt.Sprintf(format, args...)})
}

func (i *inspection) progress(stage string, done, total uint64) error {
	if i.o.Progress == nil {
		return nil
	}
	return i.o.Progress(stage, done, total)
}

func (i *inspection) all() (err error) {
	i.identify()
	logs, stable, logErr, stableErr := raftlog.OpenReadOnly(i.folder.Raft())
	i.logs, i.stable = logs, stable
	if logs != nil {
		logs.SetKeys(i.o.Keys)
	}
	for _, err := range []error{logErr, stableErr} {
		if err != nil {
			i.broken = true
			i.fault(store.FaultFile, "raft file", i.folder.Raft(), "%v", err)
		}
	}
	defer func() { err = errors.Join(err, i.close()) }()
	if err := i.entries(); err != nil {
		return err
	}
	i.vote()
	rows, err := store.OpenReadOnly(i.folder.Store(), i.storeOptions())
	if err != nil {
		i.fault(store.FaultFile, "store file", i.folder.Store(), "%v", err)
		if i.o.Replay {
			i.report.Replay = ReplayBroken
		}
		return nil
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	return i.rows(rows)
}

func (i *inspection) close() error {
	var errs []error
	if i.logs != nil {
		errs = append(errs, i.logs.Close())
	}
	if i.stable != nil {
		errs = append(errs, i.stable.Close())
	}
	return errors.Join(errs...)
}

func (i *inspection) identify() {
	meta, err := identity.Load(i.folder)
	if err != nil {
		i.fault(FaultIdentity, "identity", i.folder.Meta(), "%v", err)
		return
	}
	i.meta = meta
	i.report.ClusterID, i.report.NodeID = meta.ClusterID, meta.NodeID
}

// cacheBytes is the default block cache size, enough for one sequential scan.
const cacheBytes = 64 << 20

func (i *inspection) storeOptions() store.Options {
	o := store.Options{CacheBytes: i.o.CacheBytes, MemTableBytes: 1 << 20, Keys: i.o.Keys}
	if o.CacheBytes == 0 {
		o.CacheBytes = cacheBytes
	}
	return o
}

// rows checks the store and its consistency with the log.
func (i *inspection) rows(rows *store.Store) error {
	sys := rows.System()
	digest := fsm.Digest(sys)
	i.report.Applied = sys.Applied
	i.report.Revision = uint64(fsm.Revision(sys))
	i.report.Digest = hex.EncodeToString(digest[:])
	i.joins(sys)
	files, err := rows.CheckFiles(store.FileCheck{
		Report:   i.o.Report,
		Progress: func(bytes int64) error { return i.progress(StageFiles, uint64(bytes), 0) },
	})
	i.report.Files = files.Files
	i.report.Bytes = files.Bytes
	i.report.Leftovers = files.Leftovers
	if err != nil {
		return err
	}
	snap := rows.Snapshot()
	defer snap.Close()
	i.report.Rows, err = check.State(snap, check.Options{
		Report:   i.o.Report,
		Progress: func(rows uint64) error { return i.progress(StageRows, rows, 0) },
	})
	if err != nil || !i.o.Replay {
		return err
	}
	return i.replay(sys)
}

// joins cross-checks the store against the log and the identity.
func (i *inspection) joins(sys store.System) {
	key := i.folder.Store()
	if sys.ClusterID != "" && i.meta.ClusterID != "" && sys.ClusterID != i.meta.ClusterID {
		i.fault(FaultIdentity, "store", key, "belongs to cluster %s, but meta.json to %s: the directories of two nodes were mixed", sys.ClusterID, i.meta.ClusterID)
	}
	if sys.FeatureLevel > fsm.FeatureLevel {
		i.fault(FaultIdentity, "store", key, "has feature level %d, this release supports %d", sys.FeatureLevel, fsm.FeatureLevel)
	}
	members, err := decodeMembers(sys.Config)
	if err != nil {
		i.fault(store.FaultValue, "store", key, "members as of entry %d: %v", sys.ConfigIndex, err)
	}
	if sys.ConfigIndex > sys.Applied {
		i.fault(FaultLog, "store", key, "has the membership of entry %d, but ends at entry %d", sys.ConfigIndex, sys.Applied)
	}
	if i.logs == nil {
		return
	}
	log := i.report.Log
	// The store can be ahead of the local log only if its state came from elsewhere.
	alone := sys.Base == 0 && len(members.Servers) == 1
	switch {
	case log.First > sys.Applied+1:
		i.fault(FaultGap, "store", key, "ends at entry %d, the log begins at entry %d", sys.Applied, log.First)
	case alone && log.Last < sys.Applied:
		i.fault(FaultGap, "store", key, "ends at entry %d, the log at entry %d", sys.Applied, log.Last)
	case log.First <= sys.Applied && sys.Applied <= log.Last && sys.Applied > 0:
		var entry raft.Log
		if err := i.logs.GetLog(sys.Applied, &entry); err == nil && entry.Term != sys.Term {
			i.fault(FaultLog, "store", key, "has entry %d with term %d, but the log has term %d", sys.Applied, sys.Term, entry.Term)
		}
	}
}

func decodeMembers(b []byte) (c raft.Configuration, err error) {
	if len(b) == 0 {
		return c, nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v: %w", p, store.ErrDamaged)
		}
	}()
	return raft.DecodeConfiguration(b), nil
}
