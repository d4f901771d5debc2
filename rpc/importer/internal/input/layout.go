package input

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// A Layout is the structure of a file, as detected from its first bytes.
type Layout struct {
	// Lines is true if the file holds one value a line.
	Lines bool
	// JSON is false for a file whose first character opens neither an object nor an array.
	JSON bool
	// Empty is a file of separators only.
	Empty bool
	// Export is a file that `memory-graph export` wrote.
	Export bool
	// CR is true if lines end with CR alone.
	CR bool
}

// LineEnd returns the byte that ends a line.
func (l Layout) LineEnd() byte {
	if l.CR {
		return '\r'
	}
	return '\n'
}

// Inspect finds out how a file is laid out, in constant memory. It reads no further than the first line and what follows
// the first value.
func Inspect(s File) (Layout, error) {
	var scan layoutScanner
	if err := s.CopyTo(&scan); err != nil && !errors.Is(err, errSeen) {
		return Layout{}, fmt.Errorf("read: %w", err)
	}
	// An array that is the whole file is streamed, whatever the name says.
	onlyValue := scan.ended && !scan.more
	array := scan.first == '[' && (onlyValue || scan.size > MaxItemBytes)
	linesByName := HasSuffix(s.Name, LineSuffixes()) && !scan.indented && !array
	return Layout{
		Lines:  linesByName || scan.more,
		JSON:   scan.first == '{' || scan.first == '[',
		Export: jsonl.Begins(scan.begin),
		Empty:  scan.first == 0,
		CR:     scan.cr && !scan.lf,
	}, nil
}

// Digest is the SHA-256 of the unzipped text of a file, in hex.
func Digest(s File) (string, error) {
	sum := sha256.New()
	if err := s.CopyTo(sum); err != nil {
		return "", fmt.Errorf("read: %w", err)
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// errSeen ends a scan that has seen enough.
var errSeen = errors.New("seen enough")

// A layoutScanner follows JSON text to the end of the first value or line, to distinguish a document from lines of
// documents. It does not check the text.
type layoutScanner struct {
	jsonsyntax.Framer
	begin       []byte
	first, last byte // the first and the latest character that is not a separator
	size        int  // of the first value so far
	ended       bool // the first value is over
	cr, lf      bool // seen after the first character
	more        bool // the first value stands on one line, and something follows it
	// indented is true if the first line ends like that of a formatted document.
	indented bool
}

// Write scans p. It fails with errSeen when the rest cannot change the result.
func (s *layoutScanner) Write(p []byte) (int, error) {
	s.begin = append(s.begin, p[:min(len(p), jsonl.BeginningBytes-len(s.begin))]...)
	for i, b := range p {
		separator := b <= ' ' || !s.Quoted && strings.IndexByte(jsonsyntax.Separators, b) >= 0
		switch {
		case separator && s.first == 0:
			continue
		case s.first == 0:
			s.first = b
			if b != '{' && b != '[' {
				return 0, errSeen
			}
		case b == '\r' || b == '\n':
			s.cr = s.cr || b == '\r'
			s.lf = s.lf || b == '\n'
			continue
		case separator:
			if !s.Escaped {
				continue
			}
		case s.ended:
			s.more = true
			return 0, errSeen
		case s.cr || s.lf:
			betweenElements := s.Depth == 1 && s.first == '[' && s.last == ','
			s.indented = s.size == 1 || betweenElements
			return 0, errSeen
		}
		_, s.ended = s.Scan(p[i : i+1])
		s.last = b
		s.size++
		if s.size > MaxItemBytes {
			return 0, errSeen
		}
	}
	return len(p), nil
}
