package rpc

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// keepOldArchives is how long a superseded archive is kept: older backups still refer to it.
const keepOldArchives = 35 * 24 * time.Hour

// ArchivalConfig describes the vault, and the jobs that archive and expire sessions.
type ArchivalConfig struct {
	// Vault is nil if none is configured. Calls that need one then fail with NO_VAULT.
	Vault vault.Vault
	// NeverExpires means that the vault deletes no archive on its own, as with a directory.
	NeverExpires bool
	// Keys wrap the key of each archive.
	Keys archive.Keys
	// Spool is the directory for archives in transit. Empty means the system's temporary directory.
	Spool string
	// Keep leaves archived sessions in the graph.
	Keep bool
	// RetentionDays is how long the vault keeps the archive of a session without a policy. 0 leaves it to the vault.
	RetentionDays int
	// Idle is how long a session must go without a write before it is archived.
	Idle time.Duration
	// Interval is how often both jobs scan the sessions.
	Interval time.Duration
	// MayDelete returns an error while archives must not be deleted. It may be nil.
	MayDelete func() error
	// Logger must be set if there is a vault or if retention runs.
	Logger hclog.Logger
}

// connectVault gives ArchiveService its archiver, if a vault is configured.
func (s *Server) connectVault() {
	c := s.cfg.Archival
	if c.Vault == nil {
		return
	}
	s.archiver = archival.New(archival.Config{
		Graph: s.archives.Graph(), Vault: c.Vault, NeverExpires: c.NeverExpires, Keys: c.Keys, Spool: c.Spool,
		Keep: c.Keep, RetentionDays: c.RetentionDays, KeepOld: keepOldArchives,
		Idle: c.Idle, Interval: c.Interval, MayDelete: c.MayDelete,
		Logger: c.Logger.Named(jobs.Archival), OnResult: s.jobResults(jobs.Archival),
		Done: s.metrics.VaultAsked, Swept: s.sweepResults(jobs.Archival),
	})
	s.archives.SetArchiver(s.archiver)
}

// RunArchival archives idle sessions until ctx is done. Call it while this node is the leader, and only with a vault.
func (s *Server) RunArchival(ctx context.Context) { s.archiver.Run(ctx) }

// RunRetention deletes the sessions that are past their retention period, until ctx is done. Call it while this node is
// the leader.
func (s *Server) RunRetention(ctx context.Context) {
	job := &archival.Retention{
		Sessions: s.archives.Graph(), Archiver: s.archiver, Interval: s.cfg.Archival.Interval,
		Logger: s.cfg.Archival.Logger.Named(jobs.Retention), OnResult: s.jobResults(jobs.Retention), Swept: s.sweepResults(jobs.Retention),
	}
	job.Run(ctx)
}

// sweepResults returns the function that measures the sweeps of a job.
func (s *Server) sweepResults(job string) func(sessions int, took time.Duration, err error) {
	return func(sessions int, took time.Duration, err error) { s.metrics.JobRan(job, sessions, took, err) }
}
