package program

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// Defaults of scheduled backups.
const (
	defaultBackupInterval = 24 * time.Hour
	defaultBackupKeep     = 7
)

// backupConfig says where the leader takes backups to, and how often.
type backupConfig struct {
	to, scratch       string
	interval, keepAge time.Duration
	keep              int
}

func (c *backupConfig) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.to, "backup-to", "", "where the leader takes backups to: s3://bucket/prefix or, one folder for all nodes, file:///folder; none if empty (BACKUP_TO)")
	f.DurationVar(&c.interval, "backup-interval", defaultBackupInterval, "how old the newest backup gets before the next one is taken (BACKUP_INTERVAL)")
	f.IntVar(&c.keep, "backup-keep", defaultBackupKeep, "how many backups to keep, 0 for all (BACKUP_KEEP)")
	f.DurationVar(&c.keepAge, "backup-keep-age", 0, "how long to keep a backup, 0 for ever; the newest good one always stays (BACKUP_KEEP_AGE)")
	f.StringVar(&c.scratch, "backup-scratch", "", "folder for what verifying a backup needs, about the size of the data; the data folder if empty (BACKUP_SCRATCH)")
	_ = cmd.MarkFlagDirname("backup-scratch")
}

func (c *backupConfig) validate() error {
	if c.to == "" {
		if c.interval != 0 && c.interval != defaultBackupInterval {
			return errors.New("--backup-interval is set, and there is no place for backups: name one with --backup-to")
		}
		return nil
	}
	var problems []error
	if c.interval < time.Second {
		problems = append(problems, fmt.Errorf("--backup-interval is %v, at least 1s", c.interval))
	}
	if c.keep < 0 || c.keepAge < 0 {
		problems = append(problems, fmt.Errorf("--backup-keep is %d and --backup-keep-age %v, at least 0", c.keep, c.keepAge))
	}
	d, err := depot.Open(c.to, bucketAccess())
	if err != nil {
		return errors.Join(append(problems, fmt.Errorf("--backup-to: %w", err))...)
	}
	return errors.Join(append(problems, d.Close())...)
}

// backupDuty is that of the leader to take backups. It does nothing without a place for them.
type backupDuty struct {
	node   *cluster.Node
	depot  *depot.Depot
	keeper *depot.Keeper
}

// open prepares it, before the node may lead.
func (d *backupDuty) open(config *serverConfig, metrics *telemetry.Metrics, logger hclog.Logger) (err error) {
	c := config.backups
	if c.to == "" {
		return nil
	}
	if d.depot, err = depot.Open(c.to, bucketAccess()); err != nil {
		return fmt.Errorf("--backup-to: %w", err)
	}
	v := verifier{room: func() error { return nil }}
	if v.program, err = os.Executable(); err != nil {
		return fmt.Errorf("find this program, which verifies backups: %w", err)
	}
	switch {
	case c.scratch != "":
		v.folder = c.scratch
	case config.inMemory:
		v.folder = os.TempDir()
	default:
		v.folder, v.room = config.dataDir, d.room
	}
	v.folder = filepath.Join(v.folder, "verify-"+d.node.Identity().NodeID)
	// A process that was killed in the middle has left it.
	if err := os.RemoveAll(v.folder); err != nil {
		return fmt.Errorf("folder for verifying backups: %w", err)
	}
	metrics.BackupsTaken(c.interval)
	d.keeper = depot.New(depot.Config{
		Depot: d.depot, Freeze: d.freeze, Verify: v.verify, Interval: c.interval, Keep: c.keep, KeepAge: c.keepAge, Logger: logger,
		Verified: func(b depot.Backup) { metrics.BackupVerified(b.Taken, b.Bytes) }, Failed: metrics.BackupFailed,
	})
	return nil
}

// run takes backups for as long as this node leads.
func (d *backupDuty) run(ctx context.Context) {
	if d.keeper != nil {
		d.keeper.Run(ctx)
	}
}

func (d *backupDuty) close() error {
	if d.depot == nil {
		return nil
	}
	return d.depot.Close()
}

// freeze gives the graph with all that was acknowledged before.
func (d *backupDuty) freeze(ctx context.Context) (depot.State, error) {
	if err := d.node.Barrier(ctx, 0); err != nil {
		return depot.State{}, err
	}
	snap := d.node.Machine().Store().Snapshot()
	if err := snap.Err(); err != nil {
		snap.Close()
		return depot.State{}, err
	}
	sys := snap.System()
	return depot.State{
		Lineage: fmt.Sprintf("%08x", sys.Lineage), Revision: uint64(fsm.Revision(sys)), Close: snap.Close,
		Write: func(w io.Writer) error {
			_, err := backup.Full(w, snap, backup.About{NodeID: d.node.Identity().NodeID, CreatedBy: version, Created: time.Now()})
			return err
		},
	}, nil
}

// room says whether the disk of the data folder has any to spare: verifying a backup must not stop writes.
func (d *backupDuty) room() error {
	if disk := d.node.Disk(); disk.Free < disk.Resume {
		return fmt.Errorf("the disk of the data folder has %d bytes free, and %d are to stay free: give it more room, or name another folder with --backup-scratch", disk.Free, disk.Resume)
	}
	return nil
}

// A verifier has `backup verify` read backups, in a process of its own: a store that finds no room or no memory ends its process, and that must
// not be the leader.
type verifier struct {
	// program is this one.
	program string
	// folder is made for each backup, and removed.
	folder string
	room   func() error
}

// verifierPatience is how long the process may take to end when it is asked to.
const verifierPatience = 5 * time.Second

func (v verifier) verify(ctx context.Context, in io.Reader) (text string, err error) {
	if err := os.MkdirAll(filepath.Dir(v.folder), 0o700); err != nil {
		return "", err
	}
	if err := os.Mkdir(v.folder, 0o700); err != nil { // one that is there may be somebody else's
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(v.folder)) }()
	cmd := exec.CommandContext(ctx, v.program, "backup", "verify", "--scratch", v.folder, "--output", string(formatJSON), "-")
	from := &roomy{in: in, room: v.room}
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = from, &out, &errs
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // the others are for requests
	cmd.WaitDelay = verifierPatience
	cmd.Cancel = func() error {
		if cmd.Process.Signal(os.Interrupt) == nil {
			return nil
		}
		return cmd.Process.Kill()
	}
	ended := cmd.Run()
	broke := from.broke.Load()
	var said verified
	switch {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case broke != nil: // what the process says of half a file means nothing
		return "", *broke
	case json.Unmarshal(out.Bytes(), &said) != nil:
		return "", fmt.Errorf("backup verify: %w: %.1000s", cmp.Or(ended, errNoAnswer), strings.TrimSpace(errs.String()))
	}
	text = strings.TrimPrefix(verifiedText(said), "-: ")
	switch {
	case said.Good:
		return text, nil
	case said.Damaged:
		return "", fmt.Errorf("%s: %w", text, depot.ErrFaulty)
	}
	return "", errors.New(text)
}

var errNoAnswer = errors.New("it says nothing")

// roomy reads for as long as there is room for what comes of it, and keeps the error that ended it.
type roomy struct {
	in    io.Reader
	room  func() error
	broke atomic.Pointer[error]
}

func (r *roomy) Read(p []byte) (n int, err error) {
	if err = r.room(); err == nil {
		n, err = r.in.Read(p)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		r.broke.Store(&err)
	}
	return n, err
}
