package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render/verification"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// verifyFlags holds the flags of `backup verify`.
type verifyFlags struct {
	scratch string
	most    int
	keys    *keyring.Keyring
}

func newBackupVerifyCommand(p *cli.Program) *cobra.Command {
	var f verifyFlags
	var keys keyFlag
	cmd := &cobra.Command{
		Use:   "verify FILE|DIR|URL…",
		Short: "Verify the checksums and contents of backups",
		Long: `Verify the checksum of every block in each file. A full backup is also loaded into a temporary store, where
its digest is recomputed and its records are cross-checked (see check). For an increment, every entry must be
valid to apply. For a directory, all files are verified, and the increments must continue from the last full
backup without a gap. Corruption is reported with its block and offset.

- is standard input. s3://bucket/prefix means all scheduled backups there, and s3://bucket/prefix/FILE one of
them.

Verification needs about as much free space as the data, in --scratch or the system's temporary directory.
A corrupt backup is reported as "NOT GOOD". "could not verify" means that the check did not finish, for example
because a key is missing, and says nothing about the backup.
Exit codes: 0 all backups are valid, 1 otherwise.`,
		Example: `  memory-graph backup verify monday.mgb
  memory-graph backup verify ./backups -o json
  memory-graph backup verify monday.mgb --scratch /mnt/large
  ssh vault cat monday.mgb | memory-graph backup verify -`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&f.scratch, "scratch", "", "directory for the temporary store (default: the system's temporary directory)")
	cmd.Flags().IntVar(&f.most, "max-findings", defaultFindings, "maximum number of findings to print per file; all are counted")
	keys.add(cmd, "to decrypt the backups")
	_ = cmd.MarkFlagDirname("scratch")
	return p.Printing(cmd, func(args []string, out *render.Printer) (err error) {
		if f.most < 0 {
			return cli.Usagef("--max-findings is %d, must be at least 0", f.most)
		}
		if f.keys, err = keys.read(p.Getenv); err != nil {
			return err
		}
		p.Started = true
		process.RestrictUmask()
		return verify(cmd.Context(), p, args, f, out)
	})
}

func verify(ctx context.Context, p *cli.Program, paths []string, f verifyFlags, out *render.Printer) error {
	names, gaps, err := filesOf(ctx, paths)
	if err != nil {
		return err
	}
	damaged := len(gaps) > 0
	unverified := 0
	for _, gap := range gaps {
		fmt.Fprintln(p.Stderr, render.Sanitize(gap))
	}
	for _, name := range names {
		v, err := verifyFile(ctx, p, name, f)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			v.Problem = err.Error() + cli.FileAdvice(err)
		}
		v.File = name
		v.Good = err == nil && v.Total == 0
		v.Damaged = errors.Is(err, backup.ErrDamaged) || v.Total > 0
		if v.Damaged {
			damaged = true
		} else if !v.Good {
			unverified++
		}
		if err := out.Item(func() ([]byte, error) { return render.MarshalValue(v) }, func() string { return verification.Text(v) }); err != nil {
			return err
		}
	}
	if damaged {
		return errors.New("verification failed: a backup is corrupt or incomplete; see above")
	}
	if unverified > 0 {
		return fmt.Errorf("could not verify %d of %s: fix the cause above and try again", unverified,
			plural.Count(len(names), "backup"))
	}
	return nil
}

// filesOf returns the named files, and the backups in the named directories. A directory must have no gap.
func filesOf(ctx context.Context, paths []string) (names, gaps []string, err error) {
	for _, path := range paths {
		if path == cli.StandardInput {
			names = append(names, path)
			continue
		}
		if cli.InBucket(path) {
			there, err := bucketFiles(ctx, path)
			if err != nil {
				return nil, nil, err
			}
			names = append(names, there...)
			continue
		}
		path = cli.LocalPath(path)
		info, err := os.Stat(path)
		if err != nil {
			return nil, nil, err
		}
		if !info.IsDir() {
			if filepath.Base(path) != identity.LockName { // a shell also includes it in DIRECTORY/*
				names = append(names, path)
			}
			continue
		}
		found, err := readBackupDirectory(path)
		if err != nil {
			return nil, nil, err
		}
		for _, f := range found.files {
			names = append(names, f.Name)
		}
		for _, d := range found.damaged {
			names = append(names, filepath.Join(path, d.Name))
		}
		if len(found.files) == 0 {
			gaps = append(gaps, fmt.Sprintf("%s: %v: none found", path, backup.ErrNoFull))
		}
		if err := found.gap(); err != nil {
			gaps = append(gaps, fmt.Sprintf("%s: %v", path, err))
		}
	}
	return names, gaps, nil
}

// verifyFile reads one file. The report keeps what was read even if the file has a problem.
func verifyFile(ctx context.Context, p *cli.Program, name string, f verifyFlags) (v verification.Report, err error) {
	file, size, err := openBackup(ctx, p, name)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	bar, finish := byteBar(p, filepath.Base(name), size)
	defer finish()
	progress := func(bytes int64) error {
		if bar != nil {
			bar(bytes)
		}
		return ctx.Err()
	}
	in, err := backup.NewReader(file)
	if err != nil {
		return v, err
	}
	defer in.Close()
	defer func() { v.BackupFile = describeRead(name, in) }()
	if err := in.Decrypt(f.keys); err != nil {
		return v, err
	}
	if in.Header().GetKind() == pb.BackupKind_BACKUP_KIND_INCREMENT {
		_, err := backup.VerifyEntries(in, progress)
		return v, err
	}
	return v, verifyFull(&v, in, f, progress)
}

// describeRead describes a file that was read. For a corrupt file it includes the fields that are known.
func describeRead(name string, in *backup.Reader) render.BackupFile {
	h := in.Header()
	f := backup.File{Name: name, Header: h, Trailer: in.Trailer()}
	if f.Trailer == nil {
		f.Trailer = &pb.BackupTrailer{Revision: h.GetRevision(), Instant: h.GetInstant()}
		if look, err := backups.Look(name); err == nil {
			f = look
		}
	}
	return describeFile(f)
}

// verifyFull verifies a full backup in a temporary store.
func verifyFull(v *verification.Report, in *backup.Reader, f verifyFlags, progress func(int64) error) (err error) {
	dir, err := os.MkdirTemp(f.scratch, "memory-graph-verify-")
	if err != nil {
		return fmt.Errorf("create the scratch directory (set --scratch or TMPDIR to choose another): %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	rows, err := store.OpenPebble(filepath.Join(dir, "store"), loadOptions(f.keys.Temporary()))
	if err != nil {
		return fmt.Errorf("open the scratch store: %w", err)
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	checked, err := backup.Verify(in, rows, func(found store.Finding) {
		v.Total++
		if v.Total <= f.most {
			v.Findings = append(v.Findings, found)
		}
	}, progress)
	v.Rows = &checked
	return err
}
