//go:build !wasip1

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// ErrNotSalvaged is wrapped by the errors with which [Restore.Salvage] refuses its directories.
var ErrNotSalvaged = errors.New("nothing was salvaged")

// Salvaged is the result of a salvage.
type Salvaged struct {
	store.Losses
	// Entries counts the log entries that were applied to the store's records.
	Entries uint64 `json:"applied_entries"`
	// Paused names the jobs that stay paused until an operator resumes them.
	Paused []string `json:"paused_jobs"`
}

// Salvage is like Run, but fills the new directory with all that is readable in the data directory of a stopped single
// node, to which it writes nothing. It ignores r.Fill.
func (r Restore) Salvage(ctx context.Context, from string) (done Salvaged, err error) {
	s := &salvage{into: r, from: identity.Folder(from)}
	if err := s.checkDirectories(); err != nil {
		return done, fmt.Errorf("%w: %w", err, ErrNotSalvaged)
	}
	unlock, err := identity.LockUnchanged(s.from)
	if err != nil {
		return done, fmt.Errorf("%w: %w", err, ErrNotSalvaged)
	}
	defer func() { err = errors.Join(err, unlock()) }()
	s.log = openSalvageLog(s.from, s.meta.Lineage, r.Store.Keys)
	defer func() { err = errors.Join(err, s.log.close()) }()
	if err := s.checkSingleNode(s.log.membership); err != nil {
		return done, err
	}
	r.Fill = func(rows *store.Store) (graph.Revision, error) { return 0, s.fill(ctx, rows) }
	_, err = r.run("Salvage")
	return s.done, err
}

// salvage is the state of a running salvage.
type salvage struct {
	into Restore
	from identity.Folder
	meta identity.Meta
	log  *salvageLog
	done Salvaged
	// keyLost is true if the cluster key had to be replaced.
	keyLost bool
	// levelRaised is true if the feature level was lost, and may have been lower than this release's.
	levelRaised bool
}

func (s *salvage) checkDirectories() (err error) {
	s.meta, err = identity.Load(s.from)
	if err != nil {
		return err
	}
	keys := s.into.Store.Keys
	if err := identity.CheckKeys(s.from, keys); err != nil {
		return err
	}
	if s.meta.Keys()[0] != keyring.Plaintext && !keys.Encrypts() {
		return fmt.Errorf("%s is encrypted, but the given keys would leave its copy in plaintext", s.from)
	}
	source, err := os.Stat(string(s.from))
	if err != nil {
		return err
	}
	target, err := filepath.Abs(s.into.Folder)
	if err != nil {
		return err
	}
	for dir := target; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, source) {
			return fmt.Errorf("%s is within %s, which must stay unchanged: choose another directory", s.into.Folder, s.from)
		}
	}
	return identity.CheckEmpty(identity.Folder(s.into.Folder))
}

func (s *salvage) checkSingleNode(sys store.System) error {
	if len(sys.Config) == 0 {
		return nil
	}
	meta, err := metaOf(sys)
	if err != nil {
		return err
	}
	members := meta.Configuration.Servers
	if len(members) == 1 && string(members[0].ID) == s.meta.NodeID {
		return nil
	}
	return fmt.Errorf("%s belongs to a cluster with other members, and its copy would be a second cluster: start the node, "+
		"which refills its store from a peer, or replace it with --join; if no member has the data, restore a backup: %w",
		s.from, ErrNotSalvaged)
}

func (s *salvage) fill(ctx context.Context, rows *store.Store) (err error) {
	if !s.log.complete {
		if err := s.copyStore(ctx, rows); err != nil {
			return err
		}
	}
	if level := rows.System().FeatureLevel; level > fsm.FeatureLevel {
		return fmt.Errorf("the store has feature level %d: %w", level, store.ErrVersion)
	}
	tail := newLogTail(rows, &s.done)
	if err := tail.apply(ctx, s.log); err != nil {
		return err
	}
	if err := s.checkSingleNode(rows.System()); err != nil {
		return err
	}
	if err := s.failClosed(rows, tail.broken); err != nil {
		return err
	}
	return rows.CompactAll(ctx) // the tables still hold what the log's tail has erased
}

func (s *salvage) copyStore(ctx context.Context, rows *store.Store) (err error) {
	s.done.Losses, err = store.Salvage{
		Dir: s.from.Store(), Scratch: identity.Folder(s.into.Folder).Fetched(),
		Erased: s.log.erased, CompleteSystem: s.completeSystem,
	}.Into(ctx, rows)
	if err != nil {
		return err
	}
	if s.keyLost {
		s.done.Warn("the cluster key is lost and was replaced: masked session keys and subjects no longer match older records, " +
			"and receipts have a new signing key")
	}
	if s.levelRaised {
		s.done.Warn("the feature level is lost and was set to %d: earlier releases will not open the new directory", fsm.FeatureLevel)
	}
	if !s.done.AuditBroken {
		return nil
	}
	s.done.Warn("audit records may be lost: the remaining ones were linked again, which can change their hashes")
	return fsm.RelinkAudit(rows)
}

// completeSystem implements store.Salvage.CompleteSystem.
func (s *salvage) completeSystem(sys *store.System, newest graph.Revision) error {
	s.keyLost = sys.ClusterID == ""
	sys.ClusterID, sys.Lineage = s.meta.ClusterID, s.meta.Lineage
	// The lost row may have had any later level, and a release that lacks it would drop fields of the records.
	s.levelRaised = sys.FeatureLevel < fsm.FeatureLevel
	sys.FeatureLevel = max(sys.FeatureLevel, fsm.FeatureLevel)
	sys.Applied = max(sys.Applied, s.log.durable)
	sys.Config = s.log.membership.Config
	if s.keyLost && newest >= fsm.RevisionLeap { // the node was restored, and the offset of its revisions is lost
		sys.Base = uint64(newest) - sys.Applied
	}
	sys.Applied = max(sys.Applied, uint64(newest)-sys.Base)
	if !s.keyLost {
		return nil
	}
	_, err := io.ReadFull(s.into.Random, sys.Key[:])
	return err
}

// failClosed pauses the jobs that rely on a safeguard which may be lost. Lost log entries may have revoked any API key.
func (s *salvage) failClosed(rows *store.Store, entriesLost bool) error {
	batch := rows.Begin()
	defer batch.Discard()
	sys := batch.System()
	sys.Instant = max(sys.Instant, s.into.now().UnixNano())
	if entriesLost {
		s.done.Incomplete = true
		s.done.Warn("log entries may be lost: repeat the latest writes, erasures, holds and policies; all stored API keys were revoked")
		keys, err := batch.APIKeys()
		if err != nil {
			return err
		}
		for _, key := range slices.DeleteFunc(keys, func(k *logpb.APIKey) bool { return k.Revoked != 0 }) {
			key.Revoked = sys.Instant
			batch.PutAPIKey(key)
		}
	}
	s.done.Paused = jobs.PausedAfterRestore()
	if len(s.done.Warnings) > 0 {
		s.done.Paused = append(s.done.Paused, "retention", "archival", "extraction")
	}
	for _, name := range s.done.Paused {
		state := jobs.DutyState(name, logpb.JobMode_JOB_MODE_PAUSED)
		state.Change = sys.Commands
		batch.PutJob(state)
	}
	return batch.Commit()
}
