//go:build !wasip1

package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Restore creates a data directory from a backup.
type Restore struct {
	// Folder is the data directory. It must be empty or absent.
	Folder string
	// Name is the prefix of the node id, as in Config.
	Name string
	// Version is the program's version, which is recorded in the directory.
	Version string
	// Random is the source of ids. Clock is time.Now if nil.
	Random io.Reader
	Clock  func() time.Time
	// Store holds the options of the store.
	Store store.Options
	// Fill loads the source's state into an empty store, and returns the highest revision that the source is known to
	// have issued.
	Fill func(*store.Store) (issued graph.Revision, err error)
	// Amend may change the loaded state before it becomes that of the new cluster. It may be nil.
	Amend func(*store.Store) error
}

// Restored is the result of a restore.
type Restored struct {
	Identity identity.Meta
	// Source is the state as loaded, with the source's cluster id, epoch and revision. System is the state after the
	// restore.
	Source, System store.System
}

// Run creates the data directory of the only voter of a new cluster. The graph and its keys are the source's, the
// cluster id and epoch (Lineage) are new, and revisions start above all of the source's. No node starts in the
// directory until it is complete, and a failure leaves it empty.
func (r Restore) Run() (done Restored, err error) { return r.run("BackupRestore") }

// run is Run with the method that the audit log records.
func (r Restore) run(method string) (done Restored, err error) {
	folder := identity.Folder(r.Folder)
	if err := errors.Join(identity.CheckEmpty(folder), os.MkdirAll(r.Folder, 0o700)); err != nil {
		return done, fmt.Errorf("restore: %w", err)
	}
	lock, err := identity.Acquire(folder)
	if err != nil {
		return done, fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if err := identity.BeginRestore(folder); err != nil {
		return done, fmt.Errorf("restore: %w", err)
	}
	done, err = r.into(folder, method)
	if err != nil {
		return done, errors.Join(fmt.Errorf("restore: %w", err), identity.AbandonRestore(folder))
	}
	return done, identity.EndRestore(folder)
}

func (r Restore) now() time.Time {
	if r.Clock == nil {
		return time.Now()
	}
	return r.Clock()
}

func (r Restore) into(folder identity.Folder, method string) (done Restored, err error) {
	meta, err := identity.New{Name: r.Name, Random: r.Random, Created: r.now(), CreatedBy: r.Version}.Make()
	if err != nil {
		return done, err
	}
	meta = meta.WithKeys(r.Store.Keys.Active())
	if err := folder.Make(); err != nil {
		return done, err
	}
	done, err = r.rows(folder, meta, method)
	if err != nil {
		return done, err
	}
	if err := restoredLog(folder, done.System); err != nil {
		return done, err
	}
	done.Identity = meta
	return done, identity.Save(folder, meta)
}

// rows loads the backup into the store and assigns the store to the new cluster.
func (r Restore) rows(folder identity.Folder, meta identity.Meta, method string) (done Restored, err error) {
	rows, err := store.OpenPebble(folder.Store(), r.Store)
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	issued, err := r.Fill(rows)
	if err != nil {
		return done, err
	}
	done.Source = rows.System()
	if r.Amend != nil {
		if err := r.Amend(rows); err != nil {
			return done, err
		}
	}
	issued = max(issued, fsm.Revision(rows.System()))
	if issued+2*fsm.RevisionLeap < issued {
		return done, fmt.Errorf("revision %d of the source is too high to start a new cluster above it", issued)
	}
	batch := rows.Begin()
	if err := fsm.AuditNewCluster(batch, method, meta.NodeID, r.now()); err != nil {
		batch.Discard()
		return done, err
	}
	sys := batch.System()
	sys.ClusterID, sys.Lineage = meta.ClusterID, meta.Lineage
	// Log indexes start over, as if the state had been installed from a snapshot at index 1.
	sys.Applied = 1
	sys.Term = 1
	sys.ConfigIndex = 1
	sys.Base = uint64(issued) + fsm.RevisionLeap
	sys.Config = raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
		{Suffrage: raft.Voter, ID: raft.ServerID(meta.NodeID), Address: raft.ServerAddress(meta.NodeID)},
	}})
	done.System = *sys
	for _, name := range jobs.PausedAfterRestore() {
		state := jobs.DutyState(name, logpb.JobMode_JOB_MODE_PAUSED)
		state.Change = sys.Commands
		batch.PutJob(state)
	}
	if err := batch.Commit(); err != nil {
		return done, err
	}
	return done, rows.Flush()
}

// restoredLog creates an empty log that continues after the store's applied index. The log must not start at index 1: a
// joining node would replay it instead of receiving a snapshot, and miss all restored data.
func restoredLog(folder identity.Folder, sys store.System) (err error) {
	logs, stable, err := raftlog.CreateBolt(folder.Raft(), func(error) {})
	if err != nil {
		return fmt.Errorf("raft log: %w", err)
	}
	defer func() { err = errors.Join(err, logs.Close(), stable.Close()) }()
	for _, v := range []struct {
		key   string
		value uint64
	}{{keyCurrentTerm, sys.Term}, {raftlog.KeyInstalled, sys.Applied}, {raftlog.KeyDurable, sys.Applied}} {
		if err := stable.SetUint64([]byte(v.key), v.value); err != nil {
			return fmt.Errorf("raft log: %w", err)
		}
	}
	return nil
}
