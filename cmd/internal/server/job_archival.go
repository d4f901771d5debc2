package server

import (
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/retentionjob"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// openVault opens the vault, if one is configured, and sets j.archival. Archives in transit are spooled in the data
// directory: it has free space, and a container has no other writable directory.
func (j *leaderJobs) openVault() error {
	c := &j.config.Archive
	spool := ""
	if j.config.DataDir != "" && !j.config.InMemory && c.URL != "" {
		spool = filepath.Join(j.config.DataDir, "spool")
		if err := os.MkdirAll(spool, 0o700); err != nil {
			return fmt.Errorf("create the archive spool directory: %w", err)
		}
	}
	v, keys, err := c.OpenVault(spool, nil)
	if err != nil {
		return err
	}
	j.archival = rpc.ArchivalConfig{
		Vault: v, NeverExpires: c.NeverExpires(), Keys: keys, Spool: spool, Keep: c.Keep, RetentionDays: c.RetentionDays,
		Idle: c.After, Interval: c.Interval, MayDelete: j.mayDeleteArchives, Logger: j.logger,
	}
	return nil
}

// pausedPoliciesGauge counts the policies that would delete sessions if retention were not paused.
func (j *leaderJobs) pausedPoliciesGauge() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "memory_graph_retention_paused_policies",
		Help: "Retention policies with automatic deletion while the job retention is paused; 0 while it runs. Replicated.",
	}, func() float64 {
		if !j.Paused(jobs.Retention) {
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
