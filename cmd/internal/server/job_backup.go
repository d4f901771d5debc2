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
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render/verification"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// backupJob takes scheduled backups on the leader. It does nothing unless a destination is configured.
type backupJob struct {
	node      *cluster.Node
	version   string
	keys      *keyring.Keyring
	depot     *depot.Depot
	scheduler *depot.Keeper
	// hasGeneratedKey and repository are recorded in each backup.
	hasGeneratedKey bool
	repository      string
	// before must succeed before a backup is taken: that of a restored graph could hold erased data.
	before func(context.Context) error
	// onResult receives the result of each attempt.
	onResult func(error)

	// newest is the newest verified backup that this node knows of.
	newest atomic.Pointer[depot.Backup]
}

// open connects to the backup repository, if one is configured.
func (d *backupJob) open(cfg *config.Config) (err error) {
	d.version = cfg.Version
	d.keys = cfg.Encryption.Keys
	d.hasGeneratedKey = cfg.HasGeneratedKey()
	d.repository = cfg.Backups.To
	c := cfg.Backups
	if c.To == "" {
		return nil
	}
	if d.depot, err = depot.Open(c.To, config.S3Access()); err != nil {
		return fmt.Errorf("--backup-to: %w", err)
	}
	return nil
}

// schedule creates the scheduler, if there is a repository.
func (d *backupJob) schedule(cfg *config.Config, metrics *telemetry.Metrics, logger hclog.Logger) (err error) {
	if d.depot == nil {
		return nil
	}
	c := cfg.Backups
	v := backupVerifier{keys: d.keys, checkSpace: func() error { return nil }}
	if v.program, err = os.Executable(); err != nil {
		return fmt.Errorf("locate this executable, which verifies backups: %w", err)
	}
	switch {
	case c.Scratch != "":
		v.dir = c.Scratch
	case cfg.InMemory:
		v.dir = os.TempDir()
	default:
		v.dir = cfg.DataDir
		v.checkSpace = d.checkFreeSpace
	}
	v.dir = filepath.Join(v.dir, "verify-"+d.node.Identity().NodeID)
	// A process that was killed during a verification leaves the directory behind.
	if err := os.RemoveAll(v.dir); err != nil {
		return fmt.Errorf("clear the scratch directory for backup verification: %w", err)
	}
	metrics.BackupsTaken(c.Interval)
	d.scheduler = depot.New(depot.Config{
		Depot: d.depot, Freeze: d.snapshot, Verify: v.verify,
		Interval: c.Interval, Keep: c.Keep, KeepAge: c.KeepAge, Logger: logger,
		Verified: func(b depot.Backup) {
			metrics.BackupVerified(b.Taken, b.Bytes)
			d.newest.Store(&b)
		},
		Failed: metrics.BackupFailed, OnResult: d.onResult,
	})
	return nil
}

// describe returns the detail of the job, for ClusterService.Jobs.
func (d *backupJob) describe() string {
	text := "no verified backup yet"
	if b := d.newest.Load(); b != nil {
		text = "newest verified backup: " + b.Taken.UTC().Format(time.RFC3339)
	}
	return text
}

func (d *backupJob) close() error {
	if d.depot == nil {
		return nil
	}
	return d.depot.Close()
}

// snapshot returns a snapshot of the store that includes every write acknowledged before the call.
func (d *backupJob) snapshot(ctx context.Context) (depot.State, error) {
	if err := d.node.Barrier(ctx, 0); err != nil {
		return depot.State{}, err
	}
	if err := d.before(ctx); err != nil {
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
			about := backup.About{
				NodeID: d.node.Identity().NodeID, CreatedBy: d.version, Created: time.Now(), Keys: d.keys,
				HasGeneratedKey: d.hasGeneratedKey, Repository: d.repository,
			}
			_, err := backup.Full(w, snap, about)
			return err
		},
	}, nil
}

// checkFreeSpace fails when the data directory's disk is close to its reserve: verifying a backup must not stop writes.
func (d *backupJob) checkFreeSpace() error {
	if disk := d.node.Disk(); disk.Free < disk.Resume {
		return fmt.Errorf("the data directory's disk has %d bytes free, and %d must stay free: "+
			"free some space, or choose another directory with --backup-scratch", disk.Free, disk.Resume)
	}
	return nil
}

// A backupVerifier runs `backup verify` in a child process. A store that runs out of disk or memory terminates its
// process, and that must not be the leader's.
type backupVerifier struct {
	// program is the path of this executable.
	program string
	// dir is the scratch directory. It is created for each backup and removed afterwards.
	dir        string
	checkSpace func() error
	keys       *keyring.Keyring
}

// verifierStopTimeout is how long the child may take to exit after an interrupt.
const verifierStopTimeout = 5 * time.Second

func (v backupVerifier) verify(ctx context.Context, in io.Reader) (text string, err error) {
	if err := os.MkdirAll(filepath.Dir(v.dir), 0o700); err != nil {
		return "", err
	}
	if err := os.Mkdir(v.dir, 0o700); err != nil { // fails if it exists: another process may own it
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(v.dir)) }()
	// #nosec G204 -- this program starts itself, without a shell
	cmd := exec.CommandContext(ctx, v.program, "backup", "verify",
		"--scratch", v.dir, "--output", string(render.FormatJSON), "-")
	from := &spaceCheckingReader{in: in, checkSpace: v.checkSpace}
	var out, errs bytes.Buffer
	cmd.Stdin = from
	cmd.Stdout = &out
	cmd.Stderr = &errs
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // leave the other cores to requests
	// The child gets this process's keys: the key file may have changed since the start, or have been a pipe.
	cmd.Env = append(cmd.Env, config.EncryptionKeyFileVariable+"=", config.EncryptionKeyVariable+"="+v.keys.Reveal())
	process.KillWithParent(cmd) // an orphan would keep writing to the directory that the restarted server clears
	cmd.WaitDelay = verifierStopTimeout
	cmd.Cancel = func() error {
		if cmd.Process.Signal(os.Interrupt) == nil {
			return nil
		}
		return cmd.Process.Kill()
	}
	// The kernel kills the child when this thread ends, as it would after running background work.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	runErr := cmd.Run()
	readErr := from.failed.Load()
	var report verification.Report
	switch {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case readErr != nil: // the child saw only part of the file, so its result is meaningless
		return "", *readErr
	case json.Unmarshal(out.Bytes(), &report) != nil:
		return "", fmt.Errorf("backup verify: %w: %.1000s", cmp.Or(runErr, errNoOutput), strings.TrimSpace(errs.String()))
	}
	text = strings.TrimPrefix(verification.Text(report), "-: ")
	switch {
	case report.Good:
		return text, nil
	case report.Damaged:
		return "", fmt.Errorf("%s: %w", text, depot.ErrFaulty)
	}
	return "", errors.New(text)
}

var errNoOutput = errors.New("no output")

// spaceCheckingReader reads as long as checkSpace succeeds, and records the error that ended the reading.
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
