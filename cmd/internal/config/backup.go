package config

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
)

// Defaults of scheduled backups.
const (
	defaultBackupInterval = 24 * time.Hour
	defaultBackupKeep     = 7
)

// Backups holds the settings of the backups that the leader takes on a schedule.
type Backups struct {
	To, Scratch       string
	Interval, KeepAge time.Duration
	Keep              int
}

func (c *Backups) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.To, "backup-to", "",
		"destination of scheduled backups: s3://bucket/prefix, or file:///dir shared by all nodes; "+
			"empty disables them (BACKUP_TO)")
	f.DurationVar(&c.Interval, "backup-interval", defaultBackupInterval,
		"take a backup when the newest one is this old (BACKUP_INTERVAL)")
	f.IntVar(&c.Keep, "backup-keep", defaultBackupKeep, "number of backups to keep; 0 keeps all (BACKUP_KEEP)")
	f.DurationVar(&c.KeepAge, "backup-keep-age", 0,
		"maximum age of a backup; 0 is no limit; the newest verified backup is always kept (BACKUP_KEEP_AGE)")
	f.StringVar(&c.Scratch, "backup-scratch", "",
		"scratch directory for verifying backups, needs about the size of the data; defaults to the data directory "+
			"(BACKUP_SCRATCH)")
	_ = cmd.MarkFlagDirname("backup-scratch")
}

func (c *Backups) validate() error {
	if c.To == "" {
		if c.Interval != 0 && c.Interval != defaultBackupInterval {
			return errors.New("--backup-interval is set without a backup destination: set --backup-to")
		}
		return nil
	}
	var problems problemList
	problems.addIf(c.Interval < time.Second,
		"--backup-interval is %v, must be at least 1s", c.Interval)
	problems.addIf(c.Keep < 0 || c.KeepAge < 0,
		"--backup-keep is %d and --backup-keep-age %v, both must be at least 0", c.Keep, c.KeepAge)
	d, err := depot.Open(c.To, S3Access())
	if err != nil {
		return errors.Join(append(problems, fmt.Errorf("--backup-to: %w", err))...)
	}
	return errors.Join(append(problems, d.Close())...)
}
