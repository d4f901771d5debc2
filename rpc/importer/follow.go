package importer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"time"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

const (
	// The pause between two polls is pollFactor times what the last one took, within these bounds.
	minPollPause = 500 * time.Millisecond
	maxPollPause = 5 * time.Second
	pollFactor   = 4
	// maxBusyPolls is how many polls a file that keeps changing waits at most. Waiting lets a writer finish a message.
	maxBusyPolls = 4
	// fingerprintBytes of the beginning and of the end of what was read show whether a file was only appended to.
	fingerprintBytes = 4 << 10
)

// Follow imports what the paths name, and then the files that appear or change there, until ctx ends. It calls round
// after each import. If the error passed to round is not nil, the server could not be reached and Follow will try again.
// Each problem and note is reported once. Follow returns nil when ctx ends, and an error that retrying cannot cure.
func Follow(ctx context.Context, client graphgrpc.GraphTransferServiceClient, paths []string, o Options, round func(Summary, error)) error {
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("import: %w", err)
		}
	}
	ctx = metadata.AppendToOutgoingContext(ctx, "memory-graph-follows", "true")
	f := newFollower(client, paths, o)
	for {
		began := time.Now()
		summary, changed, err := f.poll(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !isTransient(err):
			return err
		case changed:
			round(summary, err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(min(max(pollFactor*time.Since(began), minPollPause), maxPollPause)):
		}
	}
}

func isTransient(err error) bool {
	s, ok := status.FromError(err)
	switch s.Code() {
	case codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.Unimplemented:
		return false
	default:
		return ok
	}
}

// A follower polls instead of using file notifications, which miss network file systems and container mounts.
type follower struct {
	client  graphgrpc.GraphTransferServiceClient
	paths   []string
	options Options
	files   map[string]*followedFile // nil before the first poll
}

// A followedFile is the state of a file between polls.
type followedFile struct {
	// seen is the file at the last poll, imported the file when it was last imported.
	seen, imported os.FileInfo
	busyPolls      int
	cursor         cursor
	fingerprint    [sha256.Size]byte
}

// A cursor is the state of reading a file, with which a later import continues.
type cursor struct {
	// end is where the next import begins. It is zero unless each line of the file is an item by itself.
	end     input.LineOffset
	cr      bool
	index   int
	repeats records.Repeats
	// noLegacy is true if release 0.1.0 has imported no part of the file.
	noLegacy bool
}

// errReadWhole ends the reading of appended lines that need the lines before them.
var errReadWhole = errors.New("the file must be read from its beginning")

func newFollower(client graphgrpc.GraphTransferServiceClient, paths []string, o Options) *follower {
	var reported records.IDSet
	isNew := func(p Problem) bool {
		if p.Where == "" { // such a report may count lines, and changes with each new one
			p.Reason = strings.TrimLeftFunc(p.Reason, unicode.IsDigit)
		}
		return reported.Add(p.String())
	}
	problem, note := o.problem, o.Note
	o.Problem = func(p Problem) {
		if isNew(p) {
			problem(p)
		}
	}
	if warning := o.Warning; warning != nil {
		o.Warning = func(p Problem) {
			// The figures in a warning change as its file grows.
			if reported.Add(p.Source + strings.Join(strings.FieldsFunc(p.Reason, unicode.IsDigit), "")) {
				warning(p)
			}
		}
	}
	o.Note = func(n Note) {
		if note != nil && isNew(Problem(n)) {
			note(n)
		}
	}
	o.follows = true
	return &follower{client: client, paths: paths, options: o}
}

// poll imports the files that have changed. After an error the next poll imports them again.
func (f *follower) poll(ctx context.Context) (summary Summary, changed bool, err error) {
	var sources []Source
	next := make(map[*followedFile]*followedFile)
	for _, s := range f.due() {
		state := f.files[s.Name]
		next[state] = &followedFile{seen: state.seen, imported: state.seen}
		if s.Fault != nil {
			sources = append(sources, s)
			continue
		}
		entries, closeArchive := expand(s, s.Name)
		defer func() { err = errors.Join(err, closeArchive()) }()
		for _, entry := range entries {
			entry.growing = true
			if entry.Name == s.Name && entry.Fault == nil {
				entry.cursor = f.resume(entry, state, next[state])
			}
			sources = append(sources, entry)
		}
	}
	if len(sources) == 0 {
		return summary, false, nil
	}
	summary, err = Import(ctx, f.client, sources, f.options)
	if err != nil {
		return summary, true, err
	}
	for name, state := range f.files {
		if done := next[state]; done != nil {
			done.fingerprint = fingerprint(name, done.cursor.end.Bytes)
			f.files[name] = done
		}
	}
	return summary, true, nil
}

// due lists the files and returns those to import now.
func (f *follower) due() (sources []Source) {
	first := f.files == nil
	if first {
		f.files = make(map[string]*followedFile)
	}
	present := make(map[string]bool)
	for _, path := range f.paths {
		found, _ := walk(path) // a path may be missing for a moment while it is rotated
		for _, s := range found {
			if s.Name == "" || present[s.Name] {
				continue
			}
			state, known := f.files[s.Name]
			present[s.Name] = true
			if !known {
				state = &followedFile{}
				f.files[s.Name] = state
			}
			quiet := sameState(state.seen, s.info)
			state.seen = s.info
			if known && sameState(state.imported, s.info) {
				continue
			}
			state.busyPolls++
			if first || quiet || state.busyPolls > maxBusyPolls {
				sources = append(sources, s)
			}
		}
	}
	maps.DeleteFunc(f.files, func(name string, _ *followedFile) bool { return !present[name] })
	return sources
}

func sameState(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	sameAttributes := a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) && a.Mode() == b.Mode()
	return os.SameFile(a, b) && sameAttributes
}

// resume returns the cursor of next: that of the last import if the file has only been appended to since.
func (f *follower) resume(s Source, last, next *followedFile) *cursor {
	if last.imported == nil || !os.SameFile(last.imported, s.info) || s.Size <= last.imported.Size() {
		return &next.cursor
	}
	next.cursor.noLegacy = last.cursor.noLegacy
	if last.fingerprint != [sha256.Size]byte{} && f.options.Encoding == "" &&
		fingerprint(s.Name, last.cursor.end.Bytes) == last.fingerprint {
		next.cursor = last.cursor
		next.cursor.repeats = last.cursor.repeats.Clone()
	}
	return &next.cursor
}

// fingerprint is a digest of the first and the last bytes before an offset. It is zero if reading cannot continue there:
// offsets count decoded text, so the file must be uncompressed UTF-8 without a byte order mark.
func fingerprint(path string, end int64) (sum [sha256.Size]byte) {
	file, err := os.Open(path) // #nosec G304 -- the user named the directory
	if err != nil {
		return sum
	}
	defer func() { _ = file.Close() }() // only read
	size := min(end, fingerprintBytes)
	text, err := io.ReadAll(io.MultiReader(io.NewSectionReader(file, 0, size), io.NewSectionReader(file, end-size, size)))
	if err != nil || size < 2 || int64(len(text)) != 2*size {
		return sum
	}
	isUTF8JSON := (text[0] == '{' || text[0] == '[') && text[1] != 0
	if !isUTF8JSON {
		return sum
	}
	return sha256.Sum256(text)
}

// from returns the part of a file that follows an offset.
func (s Source) from(offset int64) Source {
	open := s.Open
	s.Open = func() (io.ReadCloser, error) {
		f, err := open()
		if seeker, ok := f.(io.Seeker); ok && err == nil {
			if _, err := seeker.Seek(offset, io.SeekStart); err != nil {
				return nil, errors.Join(err, f.Close())
			}
		}
		return f, err
	}
	return s
}
