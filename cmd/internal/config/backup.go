package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
)

// Defaults of scheduled backups.
const (
	defaultBackupInterval = 24 * time.Hour
	defaultBackupKeep     = 7
)

// Backups says where the leader takes backups to, and how often.
type Backups struct {
	To, Scratch       string
	Interval, KeepAge time.Duration
	Keep              int
}

func (c *Backups) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.To, "backup-to", "", "where the leader takes backups to: s3://bucket/prefix or, one folder for all nodes, file:///folder; none if empty (BACKUP_TO)")
	f.DurationVar(&c.Interval, "backup-interval", defaultBackupInterval, "how old the newest backup gets before the next one is taken (BACKUP_INTERVAL)")
	f.IntVar(&c.Keep, "backup-keep", defaultBackupKeep, "how many backups to keep, 0 for all (BACKUP_KEEP)")
	f.DurationVar(&c.KeepAge, "backup-keep-age", 0, "how long to keep a backup, 0 for ever; the newest good one always stays (BACKUP_KEEP_AGE)")
	f.StringVar(&c.Scratch, "backup-scratch", "", "folder for what verifying a backup needs, about the size of the data; the data folder if empty (BACKUP_SCRATCH)")
	_ = cmd.MarkFlagDirname("backup-scratch")
}

func (c *Backups) validate() error {
	if c.To == "" {
		if c.Interval != 0 && c.Interval != defaultBackupInterval {
			return errors.New("--backup-interval is set, and there is no place for backups: name one with --backup-to")
		}
		return nil
	}
	var problems []error
	if c.Interval < time.Second {
		problems = append(problems, fmt.Errorf("--backup-interval is %v, at least 1s", c.Interval))
	}
	if c.Keep < 0 || c.KeepAge < 0 {
		problems = append(problems, fmt.Errorf("--backup-keep is %d and --backup-keep-age %v, at least 0", c.Keep, c.KeepAge))
	}
	d, err := depot.Open(c.To, S3Access())
	if err != nil {
		return errors.Join(append(problems, fmt.Errorf("--backup-to: %w", err))...)
	}
	return errors.Join(append(problems, d.Close())...)
}
