package operate

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// restoreFlags holds the flags of `backup restore`.
type restoreFlags struct {
	follow, until, dataDir, node string
	// from is the repository of a scheduled backup. It is empty for other backups.
	from     string
	keys     *keyring.Keyring
	receipts []string
	// searched is the directory or bucket from which the backup was chosen, or empty.
	searched             string
	pauseRetention       bool
	allowMissingReceipts bool
}

const restoreHelp = `Restore a full backup into an empty directory, which becomes the data directory of a new cluster. With
--follow, also replay the increments in that backup directory; without FILE, its latest suitable full backup
is used. --until stops at a revision, or at the last command at or before a time. The command works offline:
afterwards, start a server on the directory and let other nodes join it.

For a directory, its latest full backup and the increments after it are used, whatever the backup is named.
For s3://bucket/prefix or file:///path, the destinations of scheduled backups, the newest verified backup is
used; s3://bucket/prefix/FILE names a specific one. A backup in a bucket, in a pipe or on standard input (-) is
first copied into the new directory, which needs space for it. The command warns of each newer backup that it
does not use.

A backup still holds the sessions that were erased after it was taken. The command erases them again from the
receipts that --receipts names, those stored with the backup, and those at its server's --backup-to. If it finds
none, it fails if that server had erased before or a location is unreadable, and otherwise warns.

A backup holds the retention policies, but no archives. The command names each policy that deletes sessions.
With --pause-retention, none expires until you run cluster jobs resume retention.

If the backup's server had a generated operator key, the directory gets a new one, which the server requires.
To keep the old key instead, copy operator.key into the directory first.

Records, ids, timestamps, counters and idempotency records are those of the backup. The cluster id and the
lineage (the cluster epoch) are new, and revisions start above all revisions of the source, so old page tokens
and event ids fail with LINEAGE_CHANGED. A corrupt or incomplete backup is refused. If a restore is
interrupted, no server starts on the directory, and running the command again starts over.`

func newBackupRestoreCommand(p *cli.Program) *cobra.Command {
	var f restoreFlags
	var keys keyFlag
	cmd := &cobra.Command{
		Use:   "restore [FILE|DIR|URL|-]",
		Short: "Restore a backup into the data directory of a new cluster",
		Long:  restoreHelp,
		Example: `  memory-graph backup restore monday.mgb --data-dir ./restored
  memory-graph backup restore monday.mgb --receipts ./receipts --data-dir ./restored
  memory-graph backup restore s3://bucket/prefix --data-dir ./restored
  memory-graph backup restore --follow ./backups --data-dir ./restored
  memory-graph backup restore --follow ./backups --until 2026-03-01T09:00:00Z --data-dir ./restored
  memory-graph backup restore full.mgb --follow ./backups --until 1234 --data-dir ./restored`,
		Args: cobra.MaximumNArgs(1),
	}
	cmd.Flags().StringVar(&f.dataDir, "data-dir", "", "data directory to create; must be missing, or empty except for operator.key; required")
	cmd.Flags().StringVar(&f.follow, "follow", "", "backup directory written by backup follow")
	cmd.Flags().StringVar(&f.until, "until", "", "stop at a revision or a time: RFC 3339, a date, or a duration ago such as 90m or 7d")
	cmd.Flags().StringVar(&f.node, "node-id", "", "prefix of the node id: 1 to 63 of a-z, 0-9 and hyphens (default node)")
	cmd.Flags().BoolVar(&f.pauseRetention, "pause-retention", false, "start with the job retention paused, so that no policy deletes sessions")
	keys.add(cmd, "to decrypt the backups and encrypt the new directory")
	cmd.Flags().StringArrayVar(&f.receipts, "receipts", nil, "erasure receipts to apply: a file, a directory, or the URL of scheduled backups; may be repeated")
	cmd.Flags().BoolVar(&f.allowMissingReceipts, "allow-missing-receipts", false, "restore although erased data may return")
	_ = cmd.MarkFlagFilename("receipts")
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "receipt" { // as `erase` spells it
			name = "receipts"
		}
		return pflag.NormalizedName(name)
	})
	p.AddTimeZoneFlag(cmd.Flags())
	_ = cmd.MarkFlagRequired("data-dir")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagDirname("follow")
	return p.Printing(cmd, func(args []string, out *render.Printer) error {
		until, err := parseUntil(p, f.until)
		if err != nil {
			return err
		}
		r := backups.Restore{Folder: backups.Folder(f.follow), Until: until}
		if len(args) == 0 && r.Folder == "" {
			return cli.Usagef("name the FILE of a full backup, or a backup directory")
		}
		if slices.Contains(args, cli.StandardInput) && slices.Contains(f.receipts, cli.StandardInput) {
			return cli.Usagef("the backup and --receipts cannot both come from standard input")
		}
		if f.keys, err = keys.read(p.Getenv); err != nil {
			return err
		}
		p.Started = true
		process.RestrictUmask()
		if len(args) > 0 {
			f.searched = searchedLocation(args[0])
			if f.from, err = locateSource(cmd.Context(), p, args[0], &r); err != nil {
				return err
			}
		}
		return restore(cmd.Context(), p, r, f, out)
	})
}

// locateSource points r at the backup that an argument names. It returns the destination of scheduled backups that the
// backup is in, or "".
func locateSource(ctx context.Context, p *cli.Program, arg string, r *backups.Restore) (scheduledAt string, err error) {
	if arg != cli.StandardInput && cli.IsDirectory(arg) {
		dir, err := readBackupDirectory(arg)
		if err != nil {
			return "", err
		}
		return dir.planRestore(ctx, r)
	}
	where, err := located(ctx, arg)
	if err != nil {
		return "", err
	}
	r.Full = where
	if cli.InBucket(where) || isPipe(where) {
		r.Fetch = func(folder string) (string, error) { return fetch(ctx, p, where, folder) }
	}
	if cli.InBucket(arg) || strings.HasPrefix(arg, "file://") {
		scheduledAt, _ = splitBackup(arg)
	}
	return scheduledAt, nil
}

// isPipe reports whether a name stands for standard input or a pipe, which can be read only once.
func isPipe(name string) bool {
	if name == cli.StandardInput {
		return true
	}
	info, err := os.Stat(name)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// parseUntil parses a revision, a time, or an empty value.
func parseUntil(p *cli.Program, s string) (backup.Until, error) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil && n > 0 {
		return backup.Until{Revision: graph.Revision(n)}, nil
	}
	t, err := p.ParseTime("until", s)
	if err != nil || t == nil {
		return backup.Until{}, err
	}
	if at := t.AsTime(); at.Unix() <= 0 || at.Year() > 2261 { // the range of positive Unix nanoseconds
		return backup.Until{}, cli.Usagef("--until %q: want a time between 1970 and 2261", s)
	}
	return backup.Until{Instant: t.AsTime().UnixNano()}, nil
}

// RestoreResult is what the command prints.
type RestoreResult struct {
	Folder    string `json:"folder"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"`
	Lineage   string `json:"lineage"`
	Revision  uint64 `json:"revision"`
	// Key is the id of the key that the new directory is encrypted with.
	Key string `json:"encryption_key,omitempty"`
	// KeptOperatorKey is true if the directory already had a generated operator key.
	KeptOperatorKey bool `json:"kept_operator_key"`
	// CreatedOperatorKey is true if the restore generated one, because the backup's server had one.
	CreatedOperatorKey bool `json:"created_operator_key"`
	// Source identifies the restored state in its original cluster.
	Source struct {
		ClusterID string `json:"cluster_id"`
		Lineage   string `json:"lineage"`
		Revision  uint64 `json:"revision"`
		Instant   string `json:"instant"`
		Digest    string `json:"digest"`
	} `json:"source"`
	// BackupTo is the repository that holds the backup, and the receipts of later erasures.
	BackupTo   string   `json:"backup_to,omitempty"`
	Full       string   `json:"full"`
	Increments []string `json:"increments"`
	// Skipped lists the backups at the source that were not used and may hold newer data.
	Skipped []string `json:"skipped,omitempty"`
	// Receipts counts the erasures that receipts were found for, and ErasedSessions the sessions removed from the backup.
	Receipts       int `json:"receipts"`
	ErasedSessions int `json:"erased_sessions"`
	restoredRetention
}

func restore(ctx context.Context, p *cli.Program, r backups.Restore, f restoreFlags, out *render.Printer) error {
	name := cmp.Or(f.node, "node")
	r.Into = cluster.Restore{Folder: f.dataDir, Name: name, Version: p.Version, Random: rand.Reader, Clock: p.Now, Store: loadOptions(f.keys)}
	receipts, err := findReceipts(ctx, p, r, f.receipts)
	if err != nil {
		return err
	}
	var modules []string
	var retention restoredRetention
	r.Amend = func(rows *store.Store, repository string) (err error) {
		receipts.searchRepository(ctx, repository)
		modules, err = enabledModules(rows)
		err = errors.Join(err, receipts.apply(ctx, rows), retention.prepare(rows, f.pauseRetention))
		if err != nil || f.allowMissingReceipts {
			return err
		}
		return receipts.checkNoneMissing(rows)
	}
	r.Report = func(text string) { fmt.Fprintln(p.Stderr, render.Sanitize(text)) }
	var bar func(int64)
	finish := func() {}
	r.Progress = func(done, total int64) error {
		if bar == nil {
			bar, finish = byteBar(p, "restore", total)
			if bar == nil {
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
	if f.keys.Encrypts() {
		result.Key = f.keys.Active().String()
	}
	result.CreatedOperatorKey = done.CreatedOperatorKey
	result.KeptOperatorKey = config.HasOperatorKey(f.dataDir) && !done.CreatedOperatorKey
	result.BackupTo = f.from
	result.Receipts = receipts.used
	result.ErasedSessions = receipts.replay.Sessions
	receipts.report()
	result.restoredRetention = retention
	retention.report(receipts.warn)
	if done.Full.Header.HasGeneratedKey == nil && !result.KeptOperatorKey {
		receipts.warn("a backup from before 0.11.0 does not record whether its server had a generated operator key. If it had, "+
			"copy operator.key to %s before the start, or a server on loopback requires no key.", config.OperatorKeyFile(f.dataDir))
	}
	for _, module := range modules {
		receipts.warn("the enabled plugin %s is not part of a backup: put its module into --plugin-dirs, or run "+
			"memory-graph plugin install after the start. Until then, calls that need it are refused.", module)
	}
	result.Skipped = warnOfSkipped(ctx, p, skippedBackups{done: done, until: r.Until}, f.searched, f.follow)
	return out.ShowValue(result, func() string { return RestoredText(result) })
}

// enabledModules returns the name and the digest of each enabled plugin that is not compiled in.
func enabledModules(rows *store.Store) (modules []string, err error) {
	snap := rows.Snapshot()
	defer snap.Close()
	settings, err := snap.Plugins()
	for _, s := range settings {
		if s.Enabled && !strings.HasPrefix(s.Digest, "built-in ") {
			modules = append(modules, fmt.Sprintf("%s (SHA-256 %s)", s.Name, s.Digest))
		}
	}
	return modules, err
}

func resultOf(done backups.Restored) RestoreResult {
	digest := fsm.Digest(done.Source)
	result := RestoreResult{
		Folder: done.Folder, NodeID: done.Identity.NodeID, ClusterID: done.Identity.ClusterID, Lineage: fmt.Sprintf("%08x", done.Identity.Lineage),
		Revision: uint64(fsm.Revision(done.System)), Full: done.Full.Name, Increments: []string{},
	}
	s := &result.Source
	s.ClusterID = done.Source.ClusterID
	s.Lineage = fmt.Sprintf("%08x", done.Source.Lineage)
	s.Revision = uint64(fsm.Revision(done.Source))
	s.Instant = cli.InstantText(graph.Timestamp(done.Source.Instant))
	s.Digest = hex.EncodeToString(digest[:])
	for _, i := range done.Increments {
		result.Increments = append(result.Increments, i.Name)
	}
	return result
}

// RestoredText formats the result of a restore, with the command to run next.
func RestoredText(r RestoreResult) string {
	next := "memory-graph dev --data-dir " + render.QuoteValue(r.Folder)
	if r.Key != "" {
		next += " --encryption-key-file FILE"
	}
	erasures := fmt.Sprintf("%s applied, %s erased again", plural.Count(r.Receipts, "receipt"),
		plural.Count(r.ErasedSessions, "session"))
	production := ""
	if r.BackupTo != "" {
		production = "add --backup-to " + render.QuoteValue(r.BackupTo) + " only if this replaces the original cluster. " +
			"Never give it to a test copy: later restores would apply that copy's erasures"
	}
	operatorKey := ""
	switch {
	case r.KeptOperatorKey:
		operatorKey = "kept: operator.key was in the directory"
	case r.CreatedOperatorKey:
		operatorKey = "changed: give your clients the key from `memory-graph key show --data-dir " + render.QuoteValue(r.Folder) +
			"`, or replace operator.key with the old file"
	}
	return render.Fields(
		"directory", r.Folder,
		"node", r.NodeID,
		"cluster", r.ClusterID,
		"lineage", r.Lineage,
		"encryption key", r.Key,
		"operator key", operatorKey,
		"starts at", "revision "+strconv.FormatUint(r.Revision, 10),
		"restored", fmt.Sprintf("revision %d at %s", r.Source.Revision, r.Source.Instant),
		"source cluster", r.Source.ClusterID,
		"digest", r.Source.Digest,
		"from", fmt.Sprintf("%s and %s", filepath.Base(r.Full), plural.Count(len(r.Increments), "increment")),
		"archives", "are not deleted from the vault until `memory-graph cluster jobs resume "+jobs.ArchiveDeletion+"`",
		"later sessions", "are unknown here, so no erasure finds their archives; see docs/operate/backup.md",
		"erasures", erasures,
		"alerts", "are not sent until `memory-graph cluster jobs resume "+jobs.Alerts+"`",
		"next", next, "production", production)
}

// loadOptions returns the options of a store into which a backup is loaded. Pebble takes its memtables out of the block
// cache, so they must be well below its size.
func loadOptions(keys *keyring.Keyring) store.Options {
	return store.Options{CacheBytes: 64 << 20, MemTableBytes: 16 << 20, Keys: keys}
}
