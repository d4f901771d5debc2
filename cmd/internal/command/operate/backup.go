package operate

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newBackupCommand(p *cli.Program) *cobra.Command {
	cmd := p.Group("backup", "Back up a running cluster, and restore a backup as a new cluster",
		`  memory-graph backup create -o monday.mgb
  memory-graph backup verify monday.mgb
  memory-graph backup restore monday.mgb --data-dir ./restored
  memory-graph backup follow --dir ./backups
  memory-graph backup restore --follow ./backups --until 2026-03-01T09:00:00Z --data-dir ./restored`,
		newBackupCreateCommand(p), newBackupVerifyCommand(p), newBackupRestoreCommand(p), newBackupFollowCommand(p), newBackupListCommand(p))
	cmd.Long = `backup copies the graph from any node of a running cluster, while writes continue, and restores it as the data
directory of a new cluster. create takes a full backup at one revision. follow continuously adds incremental
backups to a directory, so that restore can recover to any point in time or revision.

A backup contains all recorded content and the cluster's secret key. It is encrypted if the node or the command
has an encryption key (docs/privacy/encryption.md); otherwise protect it like the data itself.`
	return cmd
}

func newBackupCreateCommand(p *cli.Program) *cobra.Command {
	var file string
	var keys keyFlag
	return p.Client(cli.Verb{
		Use: "create", Short: "Write a full backup", Args: cobra.NoArgs, Kind: cli.Download,
		Long: `Write a consistent backup of the whole graph at one revision: sessions, nodes, edges, events, templates,
counters and idempotency records. The backup is compressed, and each block has a checksum.

A file gets its final name only when it is complete and synced. A backup on standard output is complete only
if the command succeeds, and a reader that stalls for a minute is disconnected. With --consistency local, a
node backs up its own state, even if it is partitioned from the others.

With --encryption-key-file the backup is encrypted with the first key in that file. Without it, a node that is
encrypted at rest encrypts the backup with its own key.`,
		Example: `  memory-graph backup create -o monday.mgb
  memory-graph backup create --address n2:50051 | ssh vault 'cat >monday.mgb'
  memory-graph backup create --consistency local -o what-n3-has.mgb --address n3:50051`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVarP(&file, "output", "o", "-", "write to this file; - is standard output")
			_ = cmd.MarkFlagFilename("output", "mgb")
			keys.add(cmd, "to encrypt the backup")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error { return backupCreate(ctx, c, file, keys) },
	})
}

func backupCreate(ctx context.Context, c *cli.Call, file string, flag keyFlag) error {
	keys, err := flag.read(c.Getenv)
	if err != nil {
		return err
	}
	if cli.IsDirectory(file) {
		return cli.Usagef("--output %s is a directory: name a file in it, or use: memory-graph backup follow --once --dir DIR", file)
	}
	c.WarnIfFormatName(file)
	process.RestrictUmask()
	bar, finish := byteBar(c.Program, "backup", -1)
	creator := backups.Creator{Client: c.Backup, Keys: keys, Progress: bar}
	var done backup.File
	if file == "-" || file == "" {
		if c.TerminalWidth() > 0 {
			return cli.Usagef("refusing to write a backup to a terminal: use -o FILE or a pipe")
		}
		file = "backup"
		done, err = creator.To(ctx, c.Stdout)
	} else {
		done, err = creator.ToFile(ctx, file)
	}
	finish()
	if err != nil {
		return err
	}
	fmt.Fprintf(c.Stderr, "%s: %s\n", render.Sanitize(file), contents(done))
	return nil
}

// byteBar returns a callback that advances a progress bar on a terminal, and a function that ends the bar. A total of
// -1 means unknown.
func byteBar(p *cli.Program, what string, total int64) (report func(bytes int64), finish func()) {
	if !p.ProgressOnTerminal() {
		return nil, func() {}
	}
	bar := progressbar.NewOptions64(total, progressbar.OptionSetWriter(p.Stderr), progressbar.OptionSetDescription(what),
		progressbar.OptionShowBytes(true), progressbar.OptionClearOnFinish(), progressbar.OptionSetWidth(cli.BarWidth))
	// A failure to draw the bar must not stop the command.
	return func(bytes int64) { _ = bar.Set64(bytes) }, func() { _ = bar.Finish() }
}

// contents summarizes what a backup file holds.
func contents(f backup.File) string {
	t, key := f.Trailer, keyText(f.Header.GetEncryptionKeyId())
	if f.Header.GetKind() == pb.BackupKind_BACKUP_KIND_INCREMENT {
		return fmt.Sprintf("revisions %d to %d, up to %s: %s, %s%s", f.Header.GetRevision()+1, t.GetRevision(),
			cli.InstantText(t.GetInstant()), plural.Count(t.GetEntries(), "entry"),
			plural.Count(t.GetCommands(), "command"), key)
	}
	return fmt.Sprintf("revision %d at %s: %s (%s), %s, %s%s", t.GetRevision(), cli.InstantText(t.GetInstant()),
		plural.Count(t.GetNodes(), "node"), plural.Count(t.GetSessions(), "session"),
		plural.Count(t.GetEdges(), "edge"), plural.Count(t.GetEvents(), "event"), key)
}

// keyText names the key of an encrypted backup at the end of a description.
func keyText(id string) string {
	if id == "" {
		return ""
	}
	return ", encrypted with key " + render.Sanitize(id)
}

func describeFile(f backup.File) render.BackupFile {
	b := render.BackupFile{
		File: filepath.Base(f.Name), Kind: "full", Revision: f.Trailer.GetRevision(), Instant: cli.InstantText(f.Trailer.GetInstant()),
		ClusterID: f.Header.GetClusterId(), Lineage: f.Header.GetLineage(), Nodes: f.Trailer.GetNodes(), Edges: f.Trailer.GetEdges(),
		Commands: f.Trailer.GetCommands(), Created: cli.InstantText(f.Header.GetCreated()), Key: f.Header.GetEncryptionKeyId(),
	}
	if f.Header.GetKind() == pb.BackupKind_BACKUP_KIND_INCREMENT {
		b.Kind = "increment"
		b.After = f.Header.GetRevision()
	}
	return b
}

// BackupList is what `backup list -o json` prints.
type BackupList struct {
	Files []render.BackupFile `json:"files"`
	// Gap says why a restore cannot get from the last full backup to the last increment. It is empty if a restore can.
	Gap string `json:"gap,omitempty"`
}

func newBackupListCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list DIR|URL", Short: "List the backups in a directory or a bucket", Args: cobra.ExactArgs(1),
		Long: `List the backup files in a directory, whatever their names. Only their headers and trailers are read; verify
reads everything. A gap between the last full backup and its increments is reported. For scheduled backups
(--backup-to), the list shows whether they were verified.`,
		Example: "  memory-graph backup list ./backups\n  memory-graph backup list s3://bucket/prefix -o json",
	}
	// Listing needs no key. The flag exists so that one set of flags works for every backup command.
	new(keyFlag).add(cmd, "which list does not need")
	return p.Printing(cmd, func(args []string, out *render.Printer) error {
		p.Started = true
		list, err := ListBackups(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return out.ShowValue(list, func() string { return listText(list) })
	})
}

// ListBackups returns the backups in a directory or a bucket.
func ListBackups(ctx context.Context, where string) (BackupList, error) {
	if cli.InBucket(where) {
		return listBucket(ctx, where)
	}
	list := BackupList{Files: []render.BackupFile{}}
	dir := cli.LocalPath(where)
	if cli.Exists(dir) && !cli.IsDirectory(dir) {
		f, err := backups.Look(dir)
		if err != nil {
			return list, err
		}
		return BackupList{Files: []render.BackupFile{describeFile(f)}}, nil
	}
	found, err := readBackupDirectory(dir)
	if err != nil {
		return list, err
	}
	states, err := statesIn(ctx, dir)
	if err != nil {
		return list, err
	}
	for _, f := range found.files {
		described := describeFile(f)
		described.State = states[described.File]
		list.Files = append(list.Files, described)
	}
	for _, d := range found.damaged {
		list.Files = append(list.Files, render.BackupFile{File: d.Name, Kind: "damaged", Damage: d.Err.Error()})
	}
	if err := found.gap(); err != nil {
		list.Gap = err.Error()
	}
	return list, nil
}

func listText(list BackupList) string {
	if len(list.Files) == 0 {
		return "no backups\n"
	}
	var rows [][]string
	for _, f := range list.Files {
		if f.Damage != "" {
			rows = append(rows, []string{f.File, f.Kind, "", "", f.Damage})
			continue
		}
		what := fmt.Sprintf("%s, %s", plural.Count(f.Nodes, "node"), plural.Count(f.Edges, "edge"))
		revisions := strconv.FormatUint(f.Revision, 10)
		if f.Kind == "increment" {
			what = plural.Count(f.Commands, "command")
			revisions = fmt.Sprintf("%d to %d", f.After+1, f.Revision)
		}
		if f.Bytes > 0 {
			what = cli.FormatUint(uint64(f.Bytes)) + " bytes"
		}
		if f.State != "" {
			what += ", " + f.State
		}
		rows = append(rows, []string{f.File, f.Kind, revisions, f.Instant, what + keyText(f.Key)})
	}
	text := render.TableWithCellWidth([]string{"file", "kind", "revision", "time", "contents"}, rows, render.MaxCellWidth) + "\n"
	if list.Gap != "" {
		text += "gap: " + render.Sanitize(list.Gap) + "\n"
	}
	return text
}
