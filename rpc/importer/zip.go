package importer

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// Limits of a zip archive. The sizes count the entries that are read, not the images beside them. archive/zip refuses an
// entry that is longer than it declares.
const (
	maxZipEntries = 100_000
	maxZipBytes   = 32 << 30
	// maxZipRatio applies to an entry, and to the archive, that expands to more than zipRatioFloor bytes.
	maxZipRatio   = 200
	zipRatioFloor = 64 << 20
)

var errWorkbook = errors.New("is a spreadsheet; name the file itself to import it")

// expand returns the sources in a file: its entries if it is a zip archive, else the file itself. Entries are read from
// the archive, never extracted, until close is called.
func expand(s Source, name string) (found []Source, close func() error) {
	none := func() error { return nil }
	f, err := os.Open(name) // #nosec G304 -- the user named the file
	if err != nil {
		return []Source{s}, none // reading it reports the error
	}
	magic := make([]byte, 4)
	if _, err := f.ReadAt(magic, 0); err != nil || string(magic) != zipMagic && string(magic) != "PK\x05\x06" {
		_ = f.Close() // only read
		return []Source{s}, none
	}
	found, err = zipSources(s.Name, f, s.Size)
	if err != nil {
		_ = f.Close() // only read
		if errors.Is(err, errWorkbook) && !s.listed {
			return []Source{s}, none
		}
		return []Source{{Name: s.Name, Fault: err, omitted: s.omitted}}, none
	}
	found[0].omitted = append(found[0].omitted, s.omitted...)
	return found, f.Close
}

// A zipArchive is an open archive.
type zipArchive struct {
	name string
	// entries are by cleaned name. Of two with one name the later counts: Inspect appends a sample that it logs again.
	entries map[string]*zip.File
}

func zipSources(name string, file io.ReaderAt, size int64) ([]Source, error) {
	z, err := zip.NewReader(file, size)
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // no name is used as a path on disk
		return nil, fmt.Errorf("is a damaged or incomplete zip archive: %w", err)
	}
	if len(z.File) > maxZipEntries {
		return nil, fmt.Errorf("is a zip archive of %d entries, and the limit is %d", len(z.File), maxZipEntries)
	}
	z.RegisterDecompressor(zstd.ZipMethodWinZip, input.NewZstdReader)
	a := zipArchive{name: name, entries: make(map[string]*zip.File)}
	var names []string
	for _, f := range z.File {
		clean := strings.TrimPrefix(path.Clean("/"+strings.ReplaceAll(f.Name, `\`, "/")), "/")
		if f.FileInfo().IsDir() {
			continue
		}
		if a.entries[clean] == nil {
			names = append(names, clean)
		}
		a.entries[clean] = f
	}
	slices.Sort(names)
	if a.entries["[Content_Types].xml"] != nil && a.entries["xl/workbook.xml"] != nil {
		return nil, errWorkbook
	}
	if a.entries["[Content_Types].xml"] != nil || a.entries["META-INF/manifest.xml"] != nil {
		return nil, errors.New("is a spreadsheet or office document; save it as CSV to import it")
	}
	if header := a.inspectHeader(); header != "" {
		return a.inspectSamples(header, names, size)
	}
	wanted, others := selectFiles(names)
	if len(wanted) == 0 {
		return nil, fmt.Errorf("is a zip archive without a %s file", strings.Join(suffixes(), ", "))
	}
	found, err := a.sources(wanted, size)
	if err == nil && len(others) > 0 {
		found[0].omitted = []Note{{Source: name, Reason: omittedFiles(others)}}
	}
	return found, err
}

// sources returns entries as sources, unless together they exceed a limit.
func (a zipArchive) sources(names []string, archiveSize int64) ([]Source, error) {
	var found []Source
	total := 0.0
	for _, name := range names {
		total += float64(a.entries[name].UncompressedSize64)
		found = append(found, a.source(name))
	}
	if err := checkExpansion(float64(archiveSize), total); err != nil {
		return nil, err
	}
	return found, nil
}

func checkExpansion(packed, size float64) error {
	switch {
	case size > maxZipBytes:
		return fmt.Errorf("expands to %.0f bytes, and the limit is %d; unpack the archive to import it", size, int64(maxZipBytes))
	case size > zipRatioFloor && size > packed*maxZipRatio:
		return fmt.Errorf("expands from %.0f to %.0f bytes, and the limit is %d times; unpack the archive to import it", packed, size, maxZipRatio)
	}
	return nil
}

func (a zipArchive) source(name string) Source {
	f := a.entries[name]
	s := Source{Name: a.name + "/" + name, Open: f.Open, Size: int64(min(f.UncompressedSize64, maxZipBytes))} // #nosec G115 -- bounded
	s.listed = true
	s.Beside = func(other string) (Source, error) {
		other = path.Join(path.Dir(name), other)
		if a.entries[other] == nil {
			return Source{}, fs.ErrNotExist
		}
		beside := a.source(other)
		return beside, beside.Fault
	}
	switch {
	case f.Flags&1 != 0:
		s.Fault = errors.New("is encrypted; unpack the archive to import it")
	case input.HasSuffix(name, archiveSuffixes()) || name != input.WithoutCompression(name):
		s.Fault = errors.New("is an archive inside an archive; unpack the outer one to import it") // its size is not declared
	default:
		s.Fault = checkExpansion(float64(f.CompressedSize64), float64(f.UncompressedSize64))
	}
	return s
}

// inspectHeader returns the entry that describes the evaluation if the archive is a log of Inspect AI. A log that is
// still being written has only the start of its journal.
func (a zipArchive) inspectHeader() string {
	const header, start = "header.json", "_journal/start.json"
	hasLogEntries := a.entries[start] != nil || a.entries["summaries.json"] != nil
	switch {
	case a.entries[header] != nil && (hasLogEntries || input.HasSuffix(a.name, []string{".eval"})):
		return header
	case a.entries[start] != nil:
		return start
	}
	return ""
}

// inspectSamples returns each sample of an Inspect log as a JSON log of that one sample.
func (a zipArchive) inspectSamples(header string, names []string, archiveSize int64) ([]Source, error) {
	eval, err := readEval(a.source(header))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", header, err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return path.Dir(name) != "samples" || path.Ext(name) != ".json" })
	if len(names) == 0 {
		return nil, errors.New("is a log of Inspect AI without samples")
	}
	found, err := a.sources(names, archiveSize)
	// On one line, so that a syntax error has the line number that it has in the entry.
	prefix := []byte(`{"eval":` + jsonvalue.Compact(eval) + `,"samples":[`)
	for i, s := range found {
		found[i].Open = func() (io.ReadCloser, error) {
			sample, err := s.Open()
			if err != nil {
				return nil, err
			}
			return struct {
				io.Reader
				io.Closer
			}{io.MultiReader(bytes.NewReader(prefix), sample, strings.NewReader("]}")), sample}, nil
		}
	}
	return found, err
}

// readEval returns the member eval of the header of an Inspect log.
func readEval(header Source) ([]byte, error) {
	if header.Fault != nil {
		return nil, header.Fault
	}
	if header.Size > MaxConversationBytes {
		return nil, fmt.Errorf("is larger than %d bytes", MaxConversationBytes)
	}
	var text bytes.Buffer
	if err := header.input().CopyTo(&text); err != nil {
		return nil, err
	}
	f, err := jsonvalue.ParseFields(jsonsyntax.Valid(text.Bytes()))
	if err != nil || f.Object("eval") == nil {
		return nil, errors.New("is not a JSON object with the member eval")
	}
	return f["eval"], nil
}
