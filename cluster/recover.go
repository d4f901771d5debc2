//go:build !wasip1

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// Recovery turns a surviving node of a cluster that has permanently lost its quorum into a single-node cluster. It
// works on the data directory of a stopped node. Everything in that node's log counts as committed; entries that only
// other nodes had are lost.
//
// The new cluster has a new id and epoch (Lineage), and its revisions start above all of the old one's. If a node of
// the old cluster returns, the two refuse each other. Such nodes must rejoin with empty data directories.
type Recovery struct {
	// Folder is the data directory.
	Folder string
	// Version is the program's version, which is stored in the RecoveryRecord.
	Version string
	// Random is the source of ids. Clock is time.Now if nil.
	Random io.Reader
	Clock  func() time.Time
	// Store holds the options of the store.
	Store store.Options
	// interrupt is called between two steps, in tests; its error ends the recovery there, as a crash would.
	interrupt func(step string) error
}

// A RecoveryRecord describes a planned or finished recovery. It is kept in the data directory.
type RecoveryRecord struct {
	Begun time.Time `json:"begun"`
	// Finished is zero until the recovery has finished.
	Finished time.Time `json:"finished,omitzero"`
	By       string    `json:"by,omitempty"`
	NodeID   string    `json:"node_id"`
	// The old cluster and the new one.
	FromCluster string `json:"from_cluster_id"`
	FromLineage uint32 `json:"from_lineage"`
	ToCluster   string `json:"to_cluster_id"`
	ToLineage   uint32 `json:"to_lineage"`
	// LastTerm and LastIndex identify the last log entry. The most up-to-date node is the one with the highest term
	// and, among those, the highest index.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Applied is the store's applied index. Later entries were only in the log and may not have been committed.
	Applied uint64 `json:"applied"`
	// Revision is this node's last revision of the old cluster. Those of the new cluster start above Above.
	Revision uint64 `json:"revision"`
	Above    uint64 `json:"revisions_above"`
	// Members are those of the old cluster.
	Members []RecoveredMember `json:"members"`
	// RaftLog is where the old log was moved.
	RaftLog string `json:"old_raft_log"`
}

// RecoveredMember is a member of the old cluster.
type RecoveredMember struct {
	NodeID  string `json:"node_id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

// Plan inspects the data directory and returns what Run would do, without changing anything.
func (r Recovery) Plan() (RecoveryRecord, error) {
	var record RecoveryRecord
	err := r.locked(func(r Recovery, f identity.Folder) (err error) {
		_, record, err = r.plan(f)
		return err
	})
	return record, err
}

// Run performs the recovery. If it is interrupted, run it again: it resumes, and no node starts in the directory until
// then.
func (r Recovery) Run() (RecoveryRecord, error) {
	var record RecoveryRecord
	err := r.locked(func(r Recovery, f identity.Folder) (err error) {
		var name string
		if name, record, err = r.plan(f); err != nil {
			return err
		}
		return r.run(f, name, &record)
	})
	return record, err
}

// locked calls do with the directory locked. The Recovery that it passes writes under the directory's current key:
// only a node changes the active key.
func (r Recovery) locked(do func(Recovery, identity.Folder) error) (err error) {
	folder := identity.Folder(r.Folder)
	if _, err := os.Stat(folder.Meta()); err != nil {
		return fmt.Errorf("recover: %s is not the data directory of a node: %w", r.Folder, err)
	}
	if err := identity.CheckKeys(folder, r.Store.Keys); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	lock, err := identity.Acquire(folder)
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if meta, err := identity.Load(folder); err == nil { // otherwise the callback reports the error
		r.Store.Keys = r.Store.Keys.WithActive(meta.Keys()[0])
	}
	if err := do(r, folder); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return nil
}

func (r Recovery) now() time.Time {
	if r.Clock == nil {
		return time.Now().UTC().Truncate(time.Millisecond)
	}
	return r.Clock().UTC().Truncate(time.Millisecond)
}

// plan returns the record of an interrupted recovery, or a new record if there is none.
func (r Recovery) plan(f identity.Folder) (name string, record RecoveryRecord, err error) {
	names, err := f.Recoveries()
	if err != nil {
		return "", record, err
	}
	for _, name := range names {
		text, err := f.ReadRecovery(name)
		if err != nil {
			return "", record, err
		}
		var earlier RecoveryRecord
		if err := json.Unmarshal(text, &earlier); err != nil {
			return "", record, fmt.Errorf("%s: %w", name, err)
		}
		if earlier.Finished.IsZero() {
			return name, earlier, nil
		}
	}
	record, err = r.look(f)
	name = identity.RecoveryName(record.Begun)
	record.RaftLog = f.RescuedRaft(name)
	return name, record, err
}

// look inspects the data directory and builds a new record. It rejects a corrupt or quarantined directory before
// anything has been modified.
func (r Recovery) look(f identity.Folder) (record RecoveryRecord, err error) {
	noted, err := f.Quarantine()
	if err != nil {
		return record, err
	}
	if noted != "" {
		return record, fmt.Errorf("the node in %s is quarantined (%s): recover from another node, or from a backup; docs/operate/disk.md says what to do when there is neither",
			f, noted)
	}
	meta, err := identity.Load(f)
	if err != nil {
		return record, err
	}
	if meta.Waits() {
		return record, fmt.Errorf("%s belongs to no cluster and has no data: start it with an empty data directory", meta.NodeID)
	}
	next, err := identity.New{Name: "node", Random: r.Random, Created: r.now(), CreatedBy: r.Version}.Make()
	if err != nil {
		return record, err
	}
	record = RecoveryRecord{
		Begun: r.now(), By: r.Version, NodeID: meta.NodeID, FromCluster: meta.ClusterID, FromLineage: meta.Lineage,
		ToCluster: next.ClusterID, ToLineage: next.Lineage,
	}
	return record, r.with(f, meta, func(files storage) error {
		sys := files.store.System()
		last, err := files.logs.LastIndex()
		if err != nil {
			return err
		}
		record.Applied = sys.Applied
		record.LastIndex = max(last, sys.Applied)
		record.LastTerm = sys.Term
		members := sys.Config
		has := sys.ClusterID != ""
		err = r.entries(files, func(log *raft.Log) {
			record.LastTerm = log.Term
			has = has || hasCommands(log) // a store that is being rebuilt stays empty until there is a quorum
			if log.Type == raft.LogConfiguration {
				members = log.Data
			}
		})
		if err != nil {
			return err
		}
		if !has {
			return fmt.Errorf("%s belongs to cluster %s but has none of its data: remove the data directory; nothing is lost",
				meta.NodeID, meta.ClusterID)
		}
		for _, s := range raft.DecodeConfiguration(members).Servers {
			record.Members = append(record.Members,
				RecoveredMember{NodeID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
		}
		record.Revision = record.LastIndex + sys.Base
		record.Above = record.Revision + fsm.RevisionLeap
		if record.Above+fsm.RevisionLeap < record.Revision {
			return fmt.Errorf("revision %d is too high to start a new cluster above it", record.Revision)
		}
		return nil
	})
}

// with opens the log and the store, runs the same checks as a starting node, and calls do.
func (r Recovery) with(f identity.Folder, meta identity.Meta, do func(storage) error) (err error) {
	var opened storage
	opened.logs, opened.stable, err = raftlog.OpenBolt(f.Raft(), func(error) {})
	if err != nil {
		return fmt.Errorf("raft log: %w", err)
	}
	opened.logs.SetKeys(r.Store.Keys)
	defer func() { err = errors.Join(err, opened.logs.Close(), opened.stable.Close()) }()
	if opened.store, err = store.OpenPebble(f.Store(), r.Store); err != nil {
		return fmt.Errorf("store: %w: start the node once, so that it rebuilds its store from the log", err)
	}
	defer func() { err = errors.Join(err, opened.store.Close()) }()
	n := &Node{raftNode: newRaftNode(Config{Folder: r.Folder, Logger: hclog.NewNullLogger()})}
	n.meta.Store(&meta)
	if err := n.checkStorage(opened); err != nil {
		return err
	}
	return do(opened)
}

// entries calls each for every log entry that the store has not applied.
func (r Recovery) entries(f storage, each func(*raft.Log)) error {
	last, err := f.logs.LastIndex()
	if err != nil {
		return err
	}
	for i := f.store.System().Applied + 1; i <= last; i++ {
		var log raft.Log
		if err := f.logs.GetLog(i, &log); err != nil {
			return err
		}
		each(&log)
	}
	return nil
}

// run carries out the recovery that record describes. The new cluster id is written to meta.json first and to the store
// last; in between, the mismatch keeps a node from starting. Once the store has the new id, a node may have started and
// accepted writes, so a resumed recovery only marks the record as finished.
func (r Recovery) run(f identity.Folder, name string, record *RecoveryRecord) error {
	meta, err := identity.Load(f)
	if err != nil {
		return err
	}
	adopted, err := r.adopted(f, record)
	if err != nil {
		return err
	}
	before := meta
	before.ClusterID, before.Lineage = record.FromCluster, record.FromLineage
	meta.ClusterID, meta.Lineage = record.ToCluster, record.ToLineage
	steps := []step{
		{"record", func() error { return r.save(f, name, *record) }},
		{"identity", func() error { return identity.Save(f, meta) }},
		{"replay", func() error { return r.replay(f, before, record) }},
		{"log", func() error { return r.newLog(f, name) }},
		{"role", func() error { return r.vote(f) }},
		{"rows", func() error { return r.adopt(f, record) }},
	}
	if adopted {
		steps = nil
	}
	return r.take(append(steps, step{"end", func() error {
		record.Finished = r.now()
		return r.save(f, name, *record)
	}}))
}

// A step is one stage of a recovery. It must be idempotent, because an interrupted recovery repeats it.
type step struct {
	what string
	do   func() error
}

func (r Recovery) take(steps []step) error {
	for _, s := range steps {
		if err := s.do(); err != nil {
			return fmt.Errorf("%s: %w: run it again", s.what, err)
		}
		if r.interrupt != nil {
			if err := r.interrupt(s.what); err != nil {
				return err
			}
		}
	}
	return nil
}

// adopted reports whether the store already belongs to the new cluster.
func (r Recovery) adopted(f identity.Folder, record *RecoveryRecord) (is bool, err error) {
	rows, err := store.OpenPebble(f.Store(), r.Store)
	if err != nil {
		return false, fmt.Errorf("store: %w", err)
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	return rows.System().ClusterID == record.ToCluster, nil
}

func (r Recovery) save(f identity.Folder, name string, record RecoveryRecord) error {
	text, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return f.SaveRecovery(name, append(text, '\n'))
}

// replay applies the log entries that the store lacks. It does nothing if an earlier attempt has already moved the log
// aside.
func (r Recovery) replay(f identity.Folder, before identity.Meta, record *RecoveryRecord) error {
	if _, err := os.Stat(record.RaftLog); err == nil {
		return nil
	}
	return r.with(f, before, func(files storage) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("an entry cannot be applied: %v", p)
			}
		}()
		machine := fsm.New(files.store)
		err = r.entries(files, func(log *raft.Log) {
			machine.Apply([]fsm.LogEntry{entryOf(log)})
		})
		return errors.Join(err, files.store.Flush())
	})
}

// newLog moves the old log aside and creates an empty one, as if a snapshot had just been installed.
func (r Recovery) newLog(f identity.Folder, name string) error {
	if err := f.RescueRaft(name); err != nil {
		return err
	}
	return restoredLog(f, store.System{Applied: 1, Term: 1})
}

// adopt assigns the store to the new cluster, with this node as the only voter.
func (r Recovery) adopt(f identity.Folder, record *RecoveryRecord) (err error) {
	rows, err := store.OpenPebble(f.Store(), r.Store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	address := record.NodeID
	for _, m := range record.Members {
		if m.NodeID == record.NodeID {
			address = m.Address
		}
	}
	batch := rows.Begin()
	sys := batch.System()
	if sys.ClusterID != record.ToCluster { // otherwise an interrupted recovery has recorded it
		if err := fsm.AuditNewCluster(batch, "ClusterRecover", record.NodeID, record.Begun); err != nil {
			batch.Discard()
			return err
		}
	}
	sys.ClusterID, sys.Lineage = record.ToCluster, record.ToLineage
	sys.Applied = 1
	sys.Term = 1
	sys.ConfigIndex = 1
	sys.Base = record.Above
	sys.Config = raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
		{Suffrage: raft.Voter, ID: raft.ServerID(record.NodeID), Address: raft.ServerAddress(address)},
	}})
	if err := batch.Commit(); err != nil {
		return err
	}
	return rows.Flush()
}

// vote resets an assigned role to voter and clears the old cluster's list of removed nodes. That list may include this
// node, in which case members that join later would remove it again.
func (r Recovery) vote(f identity.Folder) error {
	removed, err := f.Removed()
	if err == nil && len(removed) > 0 {
		err = f.SetRemoved(nil)
	}
	if err != nil {
		return err
	}
	role, err := f.Role()
	if err != nil || role == "" {
		return err
	}
	return f.SetRole(string(membership.RoleVoter))
}
