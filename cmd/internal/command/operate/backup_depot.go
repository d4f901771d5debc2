package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// splitBackup splits the URL or path of a backup into its repository and its name. The name is empty for a repository.
func splitBackup(where string) (depotURL, name string) {
	if path.Ext(where) != ".mgb" {
		return where, ""
	}
	at := strings.LastIndex(where, "/")
	if at < 0 {
		return ".", where
	}
	return where[:at], where[at+1:]
}

// backupsAt lists the scheduled backups at a URL.
func backupsAt(ctx context.Context, where string) (all []depot.Backup, err error) {
	d, err := depot.Open(where, config.S3Access())
	if err != nil {
		return nil, err
	}
	defer cli.Closing(&err, d.Close)
	return d.List(ctx)
}

// statesIn returns the verification state of the backups in a directory, by name.
func statesIn(ctx context.Context, dir string) (map[string]string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	all, err := backupsAt(ctx, cli.FileURL(dir))
	states := map[string]string{}
	for _, b := range all {
		states[b.Name] = string(b.Verdict)
	}
	return states, err
}

// listBucket lists the scheduled backups in a bucket. It downloads only the header and the trailer of each.
func listBucket(ctx context.Context, where string) (list BackupList, err error) {
	list.Files = []render.BackupFile{}
	d, err := depot.Open(where, config.S3Access())
	if err != nil {
		return list, err
	}
	defer cli.Closing(&err, d.Close)
	all, err := d.List(ctx)
	for _, b := range all {
		f, readErr := readEnds(ctx, d, b)
		described := describeFile(f)
		if readErr != nil { // the name still gives these fields, for example for an object in cold storage
			described = render.BackupFile{File: b.Name, Kind: "full", Revision: b.Revision, Lineage: b.Lineage, Damage: readErr.Error()}
		}
		described.Created = b.Taken.Format(time.RFC3339)
		described.Bytes = b.Bytes
		described.State = string(b.Verdict)
		list.Files = append(list.Files, described)
	}
	return list, cmp.Or(err, ctx.Err())
}

// readEnds reads the header and the trailer of a scheduled backup.
func readEnds(ctx context.Context, d *depot.Depot, b depot.Backup) (f backup.File, err error) {
	in, err := d.Read(ctx, b.Name)
	if err != nil {
		return f, err
	}
	defer cli.Closing(&err, in.Close)
	ranges, ok := in.(io.ReaderAt)
	if !ok {
		return f, errors.New("the repository cannot read part of a backup")
	}
	f.Name = b.Name
	f.Header, f.Trailer, err = backup.Ends(ranges, b.Bytes)
	return f, err
}

// bucketFiles returns the URLs of all backups in a repository, or of the one backup that the URL names.
func bucketFiles(ctx context.Context, where string) ([]string, error) {
	if _, name := splitBackup(where); name != "" {
		return []string{where}, nil
	}
	all, err := backupsAt(ctx, where)
	var names []string
	for _, b := range all {
		names = append(names, strings.TrimSuffix(where, "/")+"/"+b.Name)
	}
	return names, err
}

// openBackup opens a file, standard input, or a backup in a bucket. A size of -1 means unknown.
func openBackup(ctx context.Context, p *cli.Program, name string) (io.ReadCloser, int64, error) {
	if name == cli.StandardInput {
		return io.NopCloser(p.Stdin), -1, nil
	}
	if cli.InBucket(name) {
		in, err := openInBucket(ctx, name)
		return in, -1, err
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}

// A bucketReader reads an object. Closing it also closes the bucket's client.
type bucketReader struct {
	io.ReadCloser
	depot *depot.Depot
}

func (r bucketReader) Close() error { return errors.Join(r.ReadCloser.Close(), r.depot.Close()) }

func openInBucket(ctx context.Context, where string) (io.ReadCloser, error) {
	from, name := splitBackup(where)
	d, err := depot.Open(from, config.S3Access())
	if err != nil {
		return nil, err
	}
	in, err := d.Read(ctx, name)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return bucketReader{in, d}, nil
}

// located returns the path or bucket URL of the backup that an argument names. For a repository, that is the newest
// verified backup.
func located(ctx context.Context, arg string) (string, error) {
	if !cli.InBucket(arg) && !strings.HasPrefix(arg, "file://") {
		return arg, nil
	}
	from, name := splitBackup(arg)
	if name == "" {
		all, err := backupsAt(ctx, from)
		if err != nil {
			return "", err
		}
		if name, err = NewestGood(from, all); err != nil {
			return "", err
		}
	}
	if !cli.InBucket(arg) {
		return filepath.Join(cli.LocalPath(from), name), nil
	}
	return strings.TrimSuffix(from, "/") + "/" + name, nil
}

// NewestGood returns the newest verified backup. It fails if verified backups have several lineages, because the newest
// may be that of an empty cluster that was started in place of the lost one. The operator must then choose.
func NewestGood(where string, all []depot.Backup) (string, error) {
	newest := map[string]string{} // by lineage
	for _, b := range all {
		if b.Verdict == depot.Good {
			newest[b.Lineage] = b.Name
		}
	}
	names := slices.Sorted(maps.Values(newest))
	switch len(names) {
	case 0:
		return "", fmt.Errorf("%s has %s, but none is verified: name the one to restore", where,
			plural.Count(len(all), "backup"))
	case 1:
		return names[0], nil
	}
	return "", fmt.Errorf("%s has backups of %d different cluster histories (lineages): name the one to restore. The newest of each:\n  %s/%s", where, len(names), strings.TrimSuffix(where, "/"),
		strings.Join(names, "\n  "+strings.TrimSuffix(where, "/")+"/"))
}

// fetch copies a backup from a bucket, a pipe or standard input into a directory, because a restore reads its end first.
func fetch(ctx context.Context, p *cli.Program, where, folder string) (file string, err error) {
	in, _, err := openBackup(ctx, p, where)
	if err != nil {
		return "", err
	}
	defer cli.Closing(&err, in.Close)
	if where == cli.StandardInput {
		where = "stdin"
	}
	file = filepath.Join(folder, path.Base(filepath.ToSlash(where)))
	out, err := os.Create(file)
	if err != nil {
		return "", err
	}
	size, err := io.Copy(out, in)
	err = errors.Join(err, out.Close())
	if err != nil {
		return "", fmt.Errorf("fetch %s: %w", where, err)
	}
	if size == 0 {
		return "", fmt.Errorf("%s is empty: there is no backup to restore", where)
	}
	return file, nil
}
