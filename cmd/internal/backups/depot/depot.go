package depot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// A Verdict is the result of verifying a backup.
type Verdict string

// Verification results. A backup that has not been read back is Unverified.
const (
	Unverified Verdict = "not verified"
	Good       Verdict = "verified"
	Faulty     Verdict = "not good"
)

// A marker file has the name of its backup and one of these suffixes. Its content is only for people to read.
const (
	goodMark   = ".verified"
	faultyMark = ".faulty"
)

// A Backup is a backup in the repository.
type Backup struct {
	// Name sorts by time: backup-<time>-<lineage>-<revision, 16 hexadecimal digits>.mgb
	Name string
	// Taken is when the backup began, to the second, by the leader's clock.
	Taken    time.Time
	Lineage  string
	Revision uint64
	Bytes    int64
	Verdict  Verdict
}

const timeFormat = "20060102T150405Z"

var backupName = regexp.MustCompile(`^backup-([0-9]{8}T[0-9]{6}Z)-([0-9a-f]{8})-([0-9a-f]{16})\.mgb$`)

func nameOf(taken time.Time, lineage string, revision uint64) string {
	return fmt.Sprintf("backup-%s-%s-%016x.mgb", taken.UTC().Format(timeFormat), lineage, revision)
}

// parseName parses a file name, and reports whether it names a backup.
func parseName(name string) (b Backup, ok bool) {
	part := backupName.FindStringSubmatch(name)
	if part == nil {
		return b, false
	}
	taken, err := time.Parse(timeFormat, part[1])
	if err != nil {
		return b, false
	}
	b = Backup{Name: name, Taken: taken, Lineage: part[2], Verdict: Unverified}
	b.Revision, err = strconv.ParseUint(part[3], 16, 64)
	return b, err == nil
}

// files is the storage of a repository. Names contain no directories.
type files interface {
	// list returns the names and sizes of the files.
	list(context.Context) (map[string]int64, error)
	// put atomically creates or replaces a file with the contents of body. A size of -1 means unknown.
	put(ctx context.Context, name string, body io.Reader, size int64) error
	open(ctx context.Context, name string) (io.ReadCloser, error)
	// remove deletes a file, if it exists.
	remove(ctx context.Context, name string) error
	// tidy removes the incomplete writes that began before the given time.
	tidy(ctx context.Context, before time.Time) error
	Close() error
}

// A Depot is a backup repository.
type Depot struct{ files files }

// Open opens file:///directory or s3://bucket/prefix. It does not access the location yet.
func Open(where string, a s3.Access) (*Depot, error) {
	u, err := url.Parse(where)
	if err != nil { // the error quotes the URL, which may contain a key
		return nil, errors.New("backups: invalid URL")
	}
	switch u.Scheme {
	case "file":
		isLocal := u.Host == "" || u.Host == "localhost"
		if !isLocal || !strings.HasPrefix(u.Path, "/") || u.RawQuery != "" {
			return nil, errors.New("backups: a directory URL has the form file:///path/to/directory")
		}
		return &Depot{directory(u.Path)}, nil
	case "s3":
		b, err := s3.Open(u, a, outbound.Config{Name: "backups"})
		if err != nil {
			return nil, err
		}
		return &Depot{bucket{b}}, nil
	default:
		return nil, fmt.Errorf("backups: unsupported URL scheme %.20q: use file:///directory or s3://bucket/prefix", u.Scheme)
	}
}

// Close closes idle connections.
func (d *Depot) Close() error { return d.files.Close() }

// List returns the backups of all lineages, oldest first.
func (d *Depot) List(ctx context.Context) ([]Backup, error) {
	names, err := d.files.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	var all []Backup
	for name, bytes := range names {
		b, ours := parseName(name)
		if !ours {
			continue
		}
		b.Bytes = bytes
		if _, marked := names[name+goodMark]; marked {
			b.Verdict = Good
		}
		if _, marked := names[name+faultyMark]; marked {
			b.Verdict = Faulty
		}
		all = append(all, b)
	}
	slices.SortFunc(all, func(a, b Backup) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// Read opens a backup, to be read once.
func (d *Depot) Read(ctx context.Context, name string) (io.ReadCloser, error) {
	in, err := d.files.open(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("read backup %s: %w", name, err)
	}
	return in, nil
}

// write stores a backup while it is being produced. The backup appears only once it is complete and write has returned
// nil.
func (d *Depot) write(ctx context.Context, name string, write func(io.Writer) error) error {
	out, in := io.Pipe()
	var writing panics.Group
	writing.Go(func() {
		defer in.CloseWithError(io.ErrClosedPipe) // after a panic; an earlier close takes precedence
		err := write(in)
		if err != nil {
			err = fmt.Errorf("create it: %w", err) // wrapped, so that an io.EOF is not taken for the backup's end
		}
		in.CloseWithError(err)
	})
	defer writing.Wait()
	defer out.CloseWithError(io.ErrClosedPipe) // a panic of put must not leave the writer blocked
	defer context.AfterFunc(ctx, func() { out.CloseWithError(context.Cause(ctx)) })()
	err := d.files.put(ctx, name, out, -1)
	out.CloseWithError(cmp.Or(err, io.ErrClosedPipe))
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx) // the error of the closed pipe adds no information
	}
	if err != nil {
		return fmt.Errorf("write backup %s: %w", name, err)
	}
	return nil
}

// mark stores the result of a verification next to the backup.
func (d *Depot) mark(ctx context.Context, name, mark, text string) error {
	text += "\n"
	if err := d.files.put(ctx, name+mark, strings.NewReader(text), int64(len(text))); err != nil {
		return fmt.Errorf("mark backup %s: %w", name, err)
	}
	return nil
}

// remove deletes a backup. It deletes the marker first, so that a partly deleted backup counts as unverified.
func (d *Depot) remove(ctx context.Context, name string) error {
	for _, file := range []string{name + goodMark, name + faultyMark, name} {
		if err := d.files.remove(ctx, file); err != nil {
			return fmt.Errorf("delete backup %s: %w", name, err)
		}
	}
	return nil
}
