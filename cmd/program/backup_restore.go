package program

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/backups"
)

// restoreFlags are what the command's flags are read into.
type restoreFlags struct {
	follow, until, dataDir, node, format string
	// from is the place that a leader took the backup to, empty for others.
	from string
}

func (p *program) newBackupRestoreCommand() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore [FILE|URL]",
		Short: "Make the data folder of a new cluster of a backup",
		Long: `Make an empty folder the data folder of a new cluster with the graph of a full backup, and with --follow also what the increments of a
folder have; the last full backup of that folder that fits is taken when no FILE is named. --until ends at a revision, or with the
last command at or before a moment. No server runs meanwhile; then start one in the folder, and others may join it.

Of s3://bucket/prefix and file:///folder, where a leader takes backups to, the newest that was verified is taken; s3://bucket/prefix/FILE is one of
them. One in a bucket is fetched into the new folder first, which needs room for it, too.

Records, ids, times, counts and what is remembered of requests are those of the backup. The cluster id and the lineage are new, and
revisions begin above all that the source has given: page tokens and event ids from before are answered with LINEAGE_CHANGED. A
backup that is not whole is refused; no server starts in a folder that was not finished, and the command begins it anew.`,
		Example: `  memory-graph backup restore monday.mgb --data-dir ./restored
  memory-graph backup restore s3://bucket/prefix --data-dir ./restored
  memory-graph backup restore --follow ./backups --data-dir ./restored
  memory-graph backup restore --follow ./backups --until 2026-03-01T09:00:00Z --data-dir ./restored
  memory-graph backup restore full.mgb --follow ./backups --until 1234 --data-dir ./restored`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			format, err := parseOutput(f.format)
			if err != nil {
				return err
			}
			until, err := parseUntil(f.until, p.now())
			if err != nil {
				return err
			}
			r := backups.Restore{Folder: backups.Folder(f.follow), Until: until}
			if len(args) == 0 && r.Folder == "" {
				return usagef("name the FILE of a full backup, or a folder with --follow")
			}
			p.started = true
			process.RestrictUmask()
			if len(args) > 0 {
				where, err := located(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				r.Full = where
				if inBucket(where) {
					r.Fetch = func(folder string) (string, error) { return fetch(cmd.Context(), where, folder) }
				}
				if inBucket(args[0]) || strings.HasPrefix(args[0], "file://") {
					f.from, _ = splitBackup(args[0])
				}
			}
			return p.restore(cmd.Context(), r, f, &render.Printer{W: p.stdout, Format: format, Width: p.terminalWidth()})
		},
	}
	cmd.Flags().StringVar(&f.dataDir, "data-dir", "", "folder to make, empty or not there; required")
	cmd.Flags().StringVar(&f.follow, "follow", "", "folder that backup follow has kept")
	cmd.Flags().StringVar(&f.until, "until", "", "end at a revision, or at a moment: RFC 3339, a date, or a duration ago such as 90m")
	cmd.Flags().StringVar(&f.node, "node-id", "", "what the id of the node begins with: 1 to 63 of a-z, 0-9 and hyphens (default node)")
	cmd.Flags().StringVarP(&f.format, "output", "o", string(render.FormatTable), "table, json or yaml")
	_ = cmd.MarkFlagRequired("data-dir")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagDirname("follow")
	return cmd
}

// parseUntil reads a revision, a moment, or neither.
func parseUntil(s string, now time.Time) (backup.Until, error) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil && n > 0 {
		return backup.Until{Revision: graph.Revision(n)}, nil
	}
	t, err := parseTime("until", s, now)
	if err != nil || t == nil {
		return backup.Until{}, err
	}
	return backup.Until{Instant: t.AsTime().UnixNano()}, nil
}

// restoreResult is what the command prints.
type restoreResult struct {
	Folder    string `json:"folder"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"`
	Lineage   string `json:"lineage"`
	Revision  uint64 `json:"revision"`
	// Source is the state that was restored, as its source had it.
	Source struct {
		ClusterID string `json:"cluster_id"`
		Lineage   string `json:"lineage"`
		Revision  uint64 `json:"revision"`
		Instant   string `json:"instant"`
		Digest    string `json:"digest"`
	} `json:"source"`
	// BackupTo is where the backup comes from, and where the receipts of erasures lie that are newer.
	BackupTo   string   `json:"backup_to,omitempty"`
	Full       string   `json:"full"`
	Increments []string `json:"increments"`
}

func (p *program) restore(ctx context.Context, r backups.Restore, f restoreFlags, out *render.Printer) error {
	name := f.node
	if name == "" {
		name = "node"
	}
	r.Into = cluster.Restore{Folder: f.dataDir, Name: name, Version: version, Random: rand.Reader, Clock: p.now, Store: store.Options{CacheBytes: 64 << 20}}
	r.Report = func(text string) { fmt.Fprintln(p.stderr, render.Sanitize(text)) }
	var bar func(int64)
	finish := func() {}
	r.Progress = func(done, total int64) error {
		if bar == nil {
			if bar, finish = p.byteBar("restore", total); bar == nil {
				bar = func(int64) {}
			}
		}
		bar(done)
		return ctx.Err()
	}
	done, err := r.Run()
	finish()
	if err != nil {
		return err
	}
	result := resultOf(done)
	result.BackupTo = f.from
	return out.ShowValue(result, func() string { return restoredText(result) })
}

func resultOf(done backups.Restored) restoreResult {
	digest := fsm.Digest(done.Source)
	result := restoreResult{
		Folder: done.Folder, NodeID: done.Identity.NodeID, ClusterID: done.Identity.ClusterID, Lineage: fmt.Sprintf("%08x", done.Identity.Lineage),
		Revision: uint64(fsm.Revision(done.System)), Full: done.Full.Name, Increments: []string{},
	}
	s := &result.Source
	s.ClusterID, s.Lineage, s.Revision = done.Source.ClusterID, fmt.Sprintf("%08x", done.Source.Lineage), uint64(fsm.Revision(done.Source))
	s.Instant, s.Digest = instantText(graph.Timestamp(done.Source.Instant)), hex.EncodeToString(digest[:])
	for _, i := range done.Increments {
		result.Increments = append(result.Increments, i.Name)
	}
	return result
}

func restoredText(r restoreResult) string {
	next, erasures := "memory-graph dev --data-dir "+render.QuoteValue(r.Folder), ""
	if r.BackupTo != "" {
		next, erasures = next+" --backup-to "+render.QuoteValue(r.BackupTo), "that are newer are made again, as long as --backup-to is set"
	}
	return render.Fields("folder", r.Folder, "node", r.NodeID, "cluster", r.ClusterID, "lineage", r.Lineage, "begins at", "revision "+strconv.FormatUint(r.Revision, 10),
		"restored", fmt.Sprintf("revision %d, of %s", r.Source.Revision, r.Source.Instant), "of cluster", r.Source.ClusterID, "digest", r.Source.Digest,
		"from", fmt.Sprintf("%s and %d increments", filepath.Base(r.Full), len(r.Increments)),
		"archives", "stay in the vault until `memory-graph cluster jobs resume "+jobs.ArchiveDeletion+"`", "erasures", erasures, "next", next)
}
