package operate

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
)

// followFlags holds the flags of `backup follow`.
type followFlags struct {
	dir              string
	every, fullEvery time.Duration
	bytes            config.Size
	once             bool
	keys             keyFlag
}

func newBackupFollowCommand(p *cli.Program) *cobra.Command {
	f := followFlags{bytes: backups.DefaultBytes}
	return p.Client(cli.Verb{
		Use: "follow", Short: "Continuously write full and incremental backups to a directory", Args: cobra.NoArgs, Kind: cli.Download,
		Long: `Take a full backup into the directory, unless it has one that the log continues from. Then write the committed
log entries to incremental files until stopped. Each file appears only when it is complete. On a signal, the
entries received so far are written; after a kill, the next run resumes from the last file. If no server
answers, the addresses are retried.

If the log has been compacted past the last file, the command reports that and takes a new full backup. A
directory belongs to one cluster: after a restore, use a new one. Nothing is deleted automatically; you can
remove files from the oldest up to any full backup.`,
		Example: `  memory-graph backup follow --dir ./backups --address n1:50051,n2:50051,n3:50051
  memory-graph backup follow --dir ./backups --full-every 24h
  memory-graph backup follow --dir ./backups --once   # up to now, for cron`,
		Flags: func(cmd *cobra.Command) {
			fl := cmd.Flags()
			fl.StringVar(&f.dir, "dir", "", "backup directory, created if missing; required")
			fl.DurationVar(&f.every, "every", backups.DefaultEvery, "interval between increments; bounds the data lost if the whole cluster is lost")
			fl.Var(&f.bytes, "bytes", "write an increment early when it reaches this size")
			fl.DurationVar(&f.fullEvery, "full-every", 0, "take a new full backup when the last one is this old; 0 means never")
			fl.BoolVar(&f.once, "once", false, "exit once all writes acknowledged before the start are backed up")
			f.keys.add(cmd, "to encrypt the backups; required if the node is encrypted at rest")
			_ = cmd.MarkFlagRequired("dir")
			_ = cmd.MarkFlagDirname("dir")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error { return backupFollow(ctx, c, f) },
	})
}

func backupFollow(ctx context.Context, c *cli.Call, f followFlags) error {
	if f.every < time.Millisecond || f.fullEvery < 0 || f.bytes < 1 {
		return cli.Usagef("--every must be at least 1ms, --bytes at least 1, and --full-every at least 0")
	}
	keys, err := f.keys.read(c.Getenv)
	if err != nil {
		return err
	}
	process.RestrictUmask()
	follower := &backups.Follower{
		Client: c.Backup, Folder: backups.Folder(f.dir), Every: f.every, Bytes: int64(f.bytes), FullEvery: f.fullEvery, Once: f.once, Version: c.Version,
		Keys:   keys,
		Report: func(text string) { fmt.Fprintln(c.Stderr, render.Sanitize(text)) },
		Took: func(file backup.File) {
			fmt.Fprintf(c.Stdout, "%s: %s\n", render.Sanitize(filepath.Base(file.Name)), contents(file))
		},
	}
	return follower.Run(ctx)
}
