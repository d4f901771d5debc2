package server

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/retentionjob"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// keepOldArchives is how long a superseded archive is kept: older backups still refer to it.
const keepOldArchives = 35 * 24 * time.Hour

// newArchiver opens the vault, creates the archiver and installs it in the service. It returns nil without a vault.
// Archives in transit are spooled in the data directory: it has free space, and a container has no other writable
// directory.
func (j *leaderJobs) newArchiver(server *rpc.Server, dataDir string) (*rpc.ArchivalArchiver, vault.Vault, error) {
	c, spool := &j.config.Archive, ""
	if dataDir != "" && c.URL != "" {
		spool = filepath.Join(dataDir, "spool")
		if err := os.MkdirAll(spool, 0o700); err != nil {
			return nil, nil, fmt.Errorf("create the archive spool directory: %w", err)
		}
	}
	v, keys, err := c.OpenVault(spool, nil)
	if err != nil || v == nil {
		return nil, nil, err
	}
	a := rpc.ArchivalNew(rpc.ArchivalConfig{
		Graph: server.Archives(), Vault: v, Lasting: c.NeverExpires(), Keys: keys, Keep: c.Keep,
		RetentionDays: c.RetentionDays, KeepOld: keepOldArchives, Spool: spool,
		Idle: c.After, Interval: c.Interval, MayDelete: j.mayDeleteArchives, Logger: j.logger.Named("archival"),
		OnResult: j.results("archival"), Done: server.Metrics().VaultAsked,
		Swept: func(archived int, took time.Duration, err error) {
			server.Metrics().JobRan("archival", archived, took, err)
		},
	})
	server.SetArchiver(a)
	return a, v, nil
}

// runRetention deletes sessions that are past their retention period, until ctx is done.
func (j *leaderJobs) runRetention(ctx context.Context) {
	(&rpc.ArchivalRetention{
		Sessions: j.sessions, Archiver: j.archiver, Interval: j.config.Archive.Interval,
		Logger: j.logger.Named("retention"), OnResult: j.results("retention"),
		Swept: func(deleted int, took time.Duration, err error) { j.metrics.JobRan("retention", deleted, took, err) },
	}).Run(ctx)
}

// pausedPoliciesGauge counts the policies that would delete sessions if retention were not paused.
func (j *leaderJobs) pausedPoliciesGauge() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "memory_graph_retention_paused_policies",
		Help: "Retention policies with automatic deletion while the job retention is paused; 0 while it runs. Replicated.",
	}, func() float64 {
		if !j.Paused(retentionjob.Name) {
			return 0
		}
		policies, err := retentionjob.DeletingPolicies(j.node.Machine().Store())
		if err != nil {
			return math.NaN()
		}
		return float64(len(policies))
	})
}

// mayDeleteArchives returns an error while archive deletion is paused.
func (j *leaderJobs) mayDeleteArchives() error {
	if j.Paused(jobs.ArchiveDeletion) {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchivesKept, Message: nodeapi.ArchivesKeptMessage}
	}
	return nil
}
