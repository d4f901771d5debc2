package importer

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/text/encoding"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
)

// Source is one file to read.
type Source struct {
	// Name is what reports call it.
	Name string
	// Open opens it from the beginning. It is called several times: to see how the file is laid out, to take its
	// digests, and to read it.
	Open func() (io.ReadCloser, error)
	// Size is its length on disk in bytes, for progress; 0 when unknown.
	Size int64
	// Beside opens a file by its path from the directory of this one, for formats whose files need each other; nil where there
	// is no directory. The error wraps fs.ErrNotExist when there is no such file.
	Beside func(path string) (Source, error)
	// Fault, if set, is the reason why the source cannot be read. It is then never opened, and an import reports it.
	Fault error

	// omitted names the files beside this one that were left out.
	omitted []Note
	// encoding is that of a file without a byte order mark; nil is UTF-8.
	encoding encoding.Encoding
	// columns may be nil.
	columns *input.Columns
	// interrupted, if set, ends reading once it returns an error.
	interrupted func() error
	// growing is true if the file may be in the middle of a write, so an incomplete end is not a problem.
	growing bool
	// cursor, if set, says where reading begins, and is advanced to where it ends.
	cursor *cursor
	// info describes a file on disk.
	info fs.FileInfo
	// listed is true if the file was found in a directory or an archive, and not named by the user.
	listed bool
	// converted is true if the text was made from a workbook or a Parquet file.
	converted bool
	// position is set for a sheet. It names the row that begins on a line of the text.
	position func(line int) string
}

// input returns the source in the form that splitters and formats read.
func (s Source) input() input.File {
	f := input.File{
		Name:        s.Name,
		Open:        s.Open,
		Encoding:    s.encoding,
		Columns:     s.columns,
		Interrupted: s.interrupted,
		Growing:     s.growing,
		Resumable:   s.cursor != nil,
		Rows:        s.converted,
	}
	if s.Beside != nil {
		f.Beside = func(path string) (input.File, error) {
			other, err := s.Beside(path)
			return other.input(), err
		}
	}
	return f
}

// MaxConversationBytes (64 MiB) bounds what is held in memory at a time: a line, an element of an array, a document
// that is an object, or the values of a file that make one session.
const MaxConversationBytes = input.MaxItemBytes

// Stdin is the path that stands for standard input.
const Stdin = "-"

// suffixes are the file names that are picked up in a directory or archive, each also with .gz or .zst appended.
// Parquet is among them so that it is refused by name.
func suffixes() []string {
	return append([]string{".json", ".jsonl", ".ndjson", ".traj", ".csv", ".tsv", ".yaml", ".yml", ".parquet"}, archiveSuffixes()...)
}

// archiveSuffixes are the names of zip archives.
func archiveSuffixes() []string { return []string{".zip", ".eval"} }

// selectFiles separates the files of a directory or archive that may hold conversations from the others. Names have
// slashes. In an account export of ChatGPT or Claude.ai, only conversations*.json hold any.
func selectFiles(names []string) (wanted, others []string) {
	conversations := func(name string) bool {
		base := path.Base(name)
		return base == "conversations.json" || strings.HasPrefix(base, "conversations-") && path.Ext(base) == ".json"
	}
	hasConversations := map[string]bool{}
	hasAccount := map[string]bool{}
	for _, name := range names {
		switch base := path.Base(name); {
		case conversations(name):
			hasConversations[path.Dir(name)] = true
		case base == "user.json", base == "users.json", base == "chat.html", base == "projects.json":
			hasAccount[path.Dir(name)] = true
		}
	}
	for _, name := range names {
		dir := path.Dir(name)
		if path.Base(dir) == "projects" {
			dir = path.Dir(dir)
		}
		inAccountExport := hasConversations[dir] && hasAccount[dir]
		side := inAccountExport && path.Ext(name) == ".json" && !conversations(name)
		describesSubagent := strings.HasPrefix(path.Base(name), "agent-") && strings.HasSuffix(name, ".meta.json") // of Claude Code
		side = side || describesSubagent
		if side || !input.HasSuffix(name, suffixes()) || strings.HasPrefix(path.Base(name), "._") { // macOS keeps attributes in ._NAME
			others = append(others, name)
		} else {
			wanted = append(wanted, name)
		}
	}
	return wanted, others
}

// omittedFiles is the note about files that were not selected.
func omittedFiles(names []string) string {
	const shown = 5
	list := strings.Join(names[:min(len(names), shown)], ", ")
	if len(names) > shown {
		list += ", …"
	}
	return fmt.Sprintf("%s %s not read: %s", plural.Count(len(names), "other file"),
		plural.Choose(len(names), "was", "were"), list)
}

// Sources finds what the paths name. A file is taken whatever its name is, also an .xlsx workbook or Parquet.
// A directory gives its .json, .jsonl, .ndjson,
// .traj, .csv, .tsv, .yaml, .yml, .zip and .eval files and those below it, sorted, compressed ones too, and a zip archive
// gives such entries. "-" is stdin, which is copied to a temporary file because reading takes several passes. close removes
// that file and closes the archives; call it when the sources are read, also after an error.
//
// A path may be a symbolic link, and so may a file in a directory. Links to directories inside a directory are not followed,
// since they may lead back: they are sources with a Fault, and so is whatever else below a directory cannot be read.
func Sources(paths []string, stdin io.Reader) (found []Source, close func() error, err error) {
	var cleanups []func() error
	close = func() error {
		var errs []error
		for _, cleanup := range slices.Backward(cleanups) {
			errs = append(errs, cleanup())
		}
		return errors.Join(errs...)
	}
	add := func(s Source, path string) {
		if s.Fault != nil {
			found = append(found, s)
			return
		}
		entries, closeArchive := expand(s, path)
		found = append(found, entries...)
		cleanups = append(cleanups, closeArchive)
	}
	for _, p := range paths {
		if p == Stdin {
			name, err := spool(stdin)
			if name != "" {
				cleanups = append(cleanups, func() error { return os.Remove(name) })
			}
			if err != nil {
				return nil, close, fmt.Errorf("standard input: %w", err)
			}
			s, err := file(name)
			if err != nil {
				return nil, close, err
			}
			s.Name, s.Beside = Stdin, nil
			add(s, name)
			continue
		}
		below, err := walk(p)
		if err != nil {
			return nil, close, err
		}
		for _, s := range below {
			add(s, s.Name)
		}
	}
	return found, close, nil
}

func spool(in io.Reader) (name string, err error) {
	f, err := os.CreateTemp("", "memory-graph-import-*")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, in)
	return f.Name(), errors.Join(err, f.Close())
}

func walk(root string) ([]Source, error) {
	info, err := os.Stat(root)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		s, err := file(root)
		return []Source{s}, err
	}
	var found []Source
	var names []string
	// The walk begins inside the directory, so that it does not matter whether the root is a link to it.
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		path := filepath.Join(root, filepath.FromSlash(name))
		switch {
		case err != nil:
			found = append(found, Source{Name: path, Fault: withoutPath(err)})
			return nil // a directory that cannot be listed has nothing below it
		case d.IsDir():
			return nil
		}
		names = append(names, filepath.ToSlash(path))
		if s, ok := below(path, d); ok {
			found = append(found, s)
		}
		return nil
	})
	return withoutSideFiles(root, found, names), err
}

// withoutSideFiles removes the sources that selectFiles rejects although they have a known suffix.
func withoutSideFiles(root string, found []Source, names []string) []Source {
	_, others := selectFiles(names)
	slices.Sort(others)
	var removed []string
	found = slices.DeleteFunc(found, func(s Source) bool {
		_, other := slices.BinarySearch(others, filepath.ToSlash(s.Name))
		other = other && s.Fault == nil
		if other {
			removed = append(removed, filepath.Base(s.Name))
		}
		return other
	})
	if len(removed) > 0 && len(found) > 0 {
		found[0].omitted = []Note{{Source: root, Reason: omittedFiles(removed)}}
	}
	return found
}

// below returns an entry of a directory as a source. ok is false for files of other kinds than those that are picked up.
func below(path string, d fs.DirEntry) (s Source, ok bool) {
	wanted := input.HasSuffix(path, suffixes())
	if d.Type()&fs.ModeSymlink != 0 {
		switch info, err := os.Stat(path); {
		case err != nil:
			return Source{Name: path, Fault: fmt.Errorf("is a symbolic link that leads nowhere: %w", withoutPath(err))}, true
		case info.IsDir():
			return Source{Name: path, Fault: errLinkToFolder}, true
		}
	}
	if !wanted {
		return Source{}, false
	}
	s, err := file(path)
	if err != nil {
		s = Source{Name: path, Fault: withoutPath(err)}
	}
	s.listed = true
	return s, true
}

var (
	errLinkToFolder = errors.New("is a symbolic link to a folder, which is not followed; name it, or what it leads to, to import it")
	errNotRegular   = errors.New("not a regular file")
)

// withoutPath is the error of a file operation without the path, which the report already has.
func withoutPath(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return failed.Err
	}
	return err
}

func file(path string) (Source, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Source{}, err
	}
	if !info.Mode().IsRegular() {
		return Source{}, &fs.PathError{Op: "open", Path: path, Err: errNotRegular}
	}
	open := func() (io.ReadCloser, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, withoutPath(err)
		}
		// Every pass must see the same text, also of a log that is being written.
		return struct {
			io.ReadSeeker
			io.Closer
		}{io.NewSectionReader(f, 0, info.Size()), f}, nil
	}
	beside := func(other string) (Source, error) {
		return file(filepath.Join(filepath.Dir(path), filepath.FromSlash(other)))
	}
	return Source{Name: path, Open: open, Size: info.Size(), Beside: beside, info: info}, nil
}
