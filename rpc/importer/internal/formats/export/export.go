// Package export reads the files that `memory-graph export` writes. It passes their records on unchanged, and derives
// no ids.
package export

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// Format reads the output of `memory-graph export`: stored records, which are passed on unchanged.
type Format struct{}

// Claims reports whether the head begins an item of this format.
func (Format) Claims(h input.Head) input.Claim {
	return input.ClaimIf(jsonl.Begins(h.Text))
}

// Read streams the lines. It derives no ids, so it needs no digest and keeps no earlier records.
func (Format) Read(it *input.Item, out *records.Builder) error {
	own := &ownReader{out: out, text: bufio.NewReaderSize(it.Text, input.ReadBufferBytes)}
	for number := 1; ; number++ {
		line, tooLong, err := own.readLine()
		own.number = number
		if err != nil && !errors.Is(err, io.EOF) {
			own.problem(split.CutOff, err)
			return own.pass()
		}
		switch trimmed := bytes.TrimSpace(line); {
		case tooLong:
			own.problem("is longer than %d bytes", input.MaxItemBytes)
		case len(trimmed) == 0:
		default:
			more, failed := own.line(trimmed)
			if failed != nil || !more {
				return failed
			}
		}
		if err != nil {
			return own.end()
		}
	}
}

// ownBatch is how many records are passed on at a time.
const ownBatch = 1000

// An ownReader reads an export.
type ownReader struct {
	out    *records.Builder
	text   *bufio.Reader
	buffer []byte
	number int // of the line

	seen    jsonl.Trailer // counts what was read
	trailer *jsonl.Trailer
	faults  int64 // lines that could not be read
	batch   records.Batch
}

func (r *ownReader) problem(format string, args ...any) {
	r.faults++
	r.out.Problem(fmt.Sprintf("line %d", r.number), format, args...)
}

// readLine is split.ReadLine into a buffer that the next line overwrites.
func (r *ownReader) readLine() (line []byte, tooLong bool, err error) {
	line, err = r.text.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) {
		return line, false, err
	}
	r.buffer = append(r.buffer[:0], line...)
	for errors.Is(err, bufio.ErrBufferFull) {
		line, err = r.text.ReadSlice('\n')
		if len(r.buffer)+len(line) > input.MaxItemBytes {
			tooLong, r.buffer = true, r.buffer[:0]
		}
		r.buffer = append(r.buffer, line...)
	}
	return r.buffer, tooLong, err
}

// line processes one line. It returns false if the rest of the file must not be read.
func (r *ownReader) line(line []byte) (more bool, err error) {
	if !utf8.Valid(line) {
		r.problem("is not valid UTF-8")
		return true, nil
	}
	l, err := jsonl.Decode(line)
	if err != nil {
		r.problem("%v", err)
		return true, nil
	}
	switch {
	case l.Header != nil:
		if l.Header.Version > jsonl.Version {
			r.problem("is version %d of the format, and this program reads up to %d; use a later one", l.Header.Version, jsonl.Version)
			return false, nil
		}
		// Concatenated files are read as one.
		r.seen = jsonl.Trailer{}
		r.trailer = nil
		r.faults = 0
		return true, nil
	case l.Trailer != nil:
		r.trailer = l.Trailer
		r.checkTrailer()
		return true, nil
	case r.trailer != nil:
		r.problem("stands behind the end of the export")
		return true, nil
	case l.Node != nil:
		return true, r.node(l.Node)
	default:
		return true, r.edge(l.Edge)
	}
}

func (r *ownReader) node(n *pb.Node) error {
	r.seen.Nodes++
	if err := graph.CheckImport("node", n); err != nil {
		r.problem("%v", err)
		return nil
	}
	// A batch gives its nodes before its edges.
	if len(r.batch.Edges) > 0 {
		if err := r.pass(); err != nil {
			return err
		}
	}
	r.batch.Nodes = append(r.batch.Nodes, n)
	return r.took()
}

func (r *ownReader) edge(e *pb.Edge) error {
	r.seen.Edges++
	if err := graph.CheckImportEdge("edge", e); err != nil {
		r.problem("%v", err)
		return nil
	}
	r.batch.Edges = append(r.batch.Edges, e)
	return r.took()
}

// took passes the batch on if it is full.
func (r *ownReader) took() error {
	r.batch.Lines = append(r.batch.Lines, r.number)
	if len(r.batch.Lines) < ownBatch {
		return nil
	}
	return r.pass()
}

func (r *ownReader) pass() error {
	batch := r.batch
	r.batch = records.Batch{}
	if len(batch.Lines) == 0 {
		return nil
	}
	return r.out.Verbatim(batch)
}

// checkTrailer reports what is missing from the file.
func (r *ownReader) checkTrailer() {
	if r.seen != *r.trailer && r.faults == 0 {
		r.problem("counts %s and %s, but %d and %d came before it", plural.Count(r.trailer.Nodes, "node"),
			plural.Count(r.trailer.Edges, "edge"), r.seen.Nodes, r.seen.Edges)
	}
}

func (r *ownReader) end() error {
	if r.trailer == nil {
		r.problem("is the last one, but an export ends with a line that counts its records: the file was cut off")
	}
	return r.pass()
}
