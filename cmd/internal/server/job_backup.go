package server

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

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// backupJob is that of the leader to take backups. It does nothing without a place for them.
type backupJob struct {
	node      *cluster.Node
	version   string
	depot     *depot.Depot
	scheduler *depot.Keeper
}

// open prepares it, before the node may lead.
func (d *backupJob) open(cfg *config.Config, metrics *telemetry.Metrics, logger hclog.Logger) (err error) {
	d.version = cfg.Version
	c := cfg.Backups
	if c.To == "" {
		return nil
	}
	if d.depot, err = depot.Open(c.To, config.S3Access()); err != nil {
		return fmt.Errorf("--backup-to: %w", err)
	}
	v := backupVerifier{checkSpace: func() error { return nil }}
	if v.program, err = os.Executable(); err != nil {
		return fmt.Errorf("find this program, which verifies backups: %w", err)
	}
	switch {
	case c.Scratch != "":
		v.dir = c.Scratch
	case cfg.InMemory:
		v.dir = os.TempDir()
	default:
		v.dir, v.checkSpace = cfg.DataDir, d.checkFreeSpace
	}
	v.dir = filepath.Join(v.dir, "verify-"+d.node.Identity().NodeID)
	// A process that was killed in the middle has left it.
	if err := os.RemoveAll(v.dir); err != nil {
		return fmt.Errorf("folder for verifying backups: %w", err)
	}
	metrics.BackupsTaken(c.Interval)
	d.scheduler = depot.New(depot.Config{
		Depot: d.depot, Freeze: d.snapshot, Verify: v.verify, Interval: c.Interval, Keep: c.Keep, KeepAge: c.KeepAge, Logger: logger,
		Verified: func(b depot.Backup) { metrics.BackupVerified(b.Taken, b.Bytes) }, Failed: metrics.BackupFailed,
	})
	return nil
}

// run takes backups for as long as this node leads.
func (d *backupJob) run(ctx context.Context) {
	if d.scheduler != nil {
		d.scheduler.Run(ctx)
	}
}

func (d *backupJob) close() error {
	if d.depot == nil {
		return nil
	}
	return d.depot.Close()
}

// snapshot gives the graph with all that was acknowledged before.
func (d *backupJob) snapshot(ctx context.Context) (depot.State, error) {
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
			_, err := backup.Full(w, snap, backup.About{NodeID: d.node.Identity().NodeID, CreatedBy: d.version, Created: time.Now()})
			return err
		},
	}, nil
}

// checkFreeSpace says whether the disk of the data folder has any to spare: verifying a backup must not stop writes.
func (d *backupJob) checkFreeSpace() error {
	if disk := d.node.Disk(); disk.Free < disk.Resume {
		return fmt.Errorf("the disk of the data folder has %d bytes free, and %d are to stay free: give it more room, or name another folder with --backup-scratch", disk.Free, disk.Resume)
	}
	return nil
}

// A backupVerifier has `backup verify` read backups, in a process of its own: a store that finds no room or no memory ends its process, and that must
// not be the leader.
type backupVerifier struct {
	// program is this one.
	program string
	// dir is made for each backup, and removed.
	dir        string
	checkSpace func() error
}

// verifierStopTimeout is how long the process may take to end when it is asked to.
const verifierStopTimeout = 5 * time.Second

func (v backupVerifier) verify(ctx context.Context, in io.Reader) (text string, err error) {
	if err := os.MkdirAll(filepath.Dir(v.dir), 0o700); err != nil {
		return "", err
	}
	if err := os.Mkdir(v.dir, 0o700); err != nil { // one that is there may be somebody else's
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(v.dir)) }()
	cmd := exec.CommandContext(ctx, v.program, "backup", "verify", "--scratch", v.dir, "--output", string(render.FormatJSON), "-")
	from := &spaceCheckingReader{in: in, checkSpace: v.checkSpace}
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = from, &out, &errs
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // the others are for requests
	cmd.WaitDelay = verifierStopTimeout
	cmd.Cancel = func() error {
		if cmd.Process.Signal(os.Interrupt) == nil {
			return nil
		}
		return cmd.Process.Kill()
	}
	ended := cmd.Run()
	broke := from.failed.Load()
	var said render.BackupVerification
	switch {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case broke != nil: // what the process says of half a file means nothing
		return "", *broke
	case json.Unmarshal(out.Bytes(), &said) != nil:
		return "", fmt.Errorf("backup verify: %w: %.1000s", cmp.Or(ended, errNoOutput), strings.TrimSpace(errs.String()))
	}
	text = strings.TrimPrefix(render.VerificationText(said), "-: ")
	switch {
	case said.Good:
		return text, nil
	case said.Damaged:
		return "", fmt.Errorf("%s: %w", text, depot.ErrFaulty)
	}
	return "", errors.New(text)
}

var errNoOutput = errors.New("it says nothing")

// spaceCheckingReader reads for as long as there is room for what comes of it, and keeps the error that ended it.
type spaceCheckingReader struct {
	in         io.Reader
	checkSpace func() error
	failed     atomic.Pointer[error]
}

func (r *spaceCheckingReader) Read(p []byte) (n int, err error) {
	if err = r.checkSpace(); err == nil {
		n, err = r.in.Read(p)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		r.failed.Store(&err)
	}
	return n, err
}
