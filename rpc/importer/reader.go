package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// maxNesting is how deep lists of items may be nested.
const maxNesting = 4

var errParquet = errors.New(`is a Parquet file; convert it first: duckdb -c "COPY (FROM 'in.parquet') TO 'out.jsonl'"`)

func isParquetName(name string) bool { return hasSuffix(name, []string{".parquet"}) }

// A reader finds the format of a source, or of each item in it, and yields the records that the formats build.
type reader struct {
	source  Source
	format  Format
	problem func(where, format string, args ...any)
	// note, when set, receives what was omitted by design.
	note     func(where, format string, args ...any)
	progress func(int)
	// reads, when set, receives the format of each item.
	reads func(Format)
	// limit is how many bytes may be held in memory at a time; 0 means MaxConversationBytes.
	limit int
	// stored is nil without a server.
	stored *storedGraph

	// cursor is where reading begins, and afterwards where it ended.
	cursor cursor
	// resumed says that source is only the lines that were appended to a file.
	resumed bool
	// wholeFile says that a format has read the file as one item.
	wholeFile bool
	// legacy is the part of the file that release fab1516 imported.
	legacy legacyImport
	// misread says that skipMisread left out an item.
	misread bool

	// warn, if set, receives the findings of the self-check: at the end of the file, or at once if strict.
	warn      func(where, reason string)
	strict    bool
	inventory *inventory
	findings  []finding
	// unchecked is set for files whose records do not come from the record builder, such as spans.
	unchecked bool
	// emptyItems counts the items in which no prompt or answer has text.
	emptyItems int64
	memories   memoryWriter

	out *scribe
	// clock is that of the import; nil takes times without a zone as UTC.
	clock     *clock
	valueRows []formatRow
	open      *openRequest
	// parts are values that are read together at the end of the file; partsBytes is their size.
	parts      []partList
	partsBytes int
	// partsEnd is the conversation that the last of the parts names.
	partsEnd string
}

// each calls yield for every session that is read, in order, and stops at its first error.
func (r *reader) each(ctx context.Context, yield func(Graph) error) error {
	r.inventory, r.memories.ctx, r.memories.problem = newInventory(), ctx, r.problem
	defer r.reportFindings()
	l, err := r.prepare(func(g Graph) error {
		if !r.unchecked {
			r.inventory.addRecords(g)
		}
		return yield(g)
	})
	if err != nil || r.legacy.whole {
		return err
	}
	if l.empty {
		if !r.source.growing {
			r.problem("", "is empty")
		}
		return nil
	}
	text, closer, err := r.source.input().text(r.progress)
	if err != nil {
		return err
	}
	err = r.file(ctx, text, l)
	if err == nil {
		err = r.out.finish()
		r.checkItem("")
	}
	err = cmp.Or(err, r.memories.flush())
	if closed := closer.Close(); err == nil {
		err = closed
	}
	return err
}

// prepare finds the layout of the source and the offset where reading begins.
func (r *reader) prepare(yield func(Graph) error) (l layout, err error) {
	r.resumed = r.cursor.end.bytes > 0
	if r.resumed {
		r.source = r.source.from(r.cursor.end.bytes)
		l = layout{lines: true, json: true, cr: r.cursor.cr}
	} else if l, err = inspect(r.source.input()); err != nil {
		return l, err
	}
	r.limit = cmp.Or(r.limit, MaxConversationBytes)
	r.out = newScribe(r.source.input(), r.problem, func(b recordBatch) error { return yield(graphOf(b)) })
	r.out.noted, r.out.clock, r.out.index = r.note, cmp.Or(r.clock, &clock{}), r.cursor.index
	r.out.identities.stored, r.out.identities.repeats = r.stored, r.cursor.repeats
	if r.stored == nil || r.resumed || r.cursor.noLegacy || !l.json && !l.lines || l.export {
		return l, nil
	}
	r.legacy, r.out.digest, err = findLegacyImport(r.stored, r.source.input(), l)
	const advice = "; to import it anew, first delete the sessions whose %s is %s"
	switch {
	case r.legacy.whole:
		r.out.note("", legacyNote+advice, sourceKey, r.legacy.source)
	case r.legacy.source != "":
		r.cursor.end = r.legacy.end
		r.out.note("", "the part up to line %d "+legacyNote+advice, r.legacy.end.lines, sourceKey, r.legacy.source)
	default:
		r.cursor.noLegacy = true
	}
	return l, err
}

func (r *reader) file(ctx context.Context, text *bufio.Reader, l layout) error {
	if r.format == FormatOpenAILines {
		r.format, l.lines = FormatOpenAI, true
	}
	if _, err := io.CopyN(io.Discard, text, r.legacy.end.bytes); err != nil {
		return err
	}
	begin, failed := text.Peek(headBytes)
	if errors.Is(failed, io.EOF) {
		failed = nil
	}
	if failed != nil && len(begin) == 0 {
		return failed
	}
	if bytes.HasPrefix(begin, []byte("PAR1\x15")) || bytes.HasPrefix(begin, []byte("PAR1")) && isParquetName(r.source.Name) {
		return errParquet
	}
	for _, row := range append(r.rows(unitStream), r.rows(unitText)...) {
		if r.format == row.name || (!l.json || row.unit == unitStream) && row.format.claims(head{text: begin}) == claimWhole {
			return r.read(row, &item{text: text, source: r.source.input()})
		}
	}
	var table *csvTable
	if !l.json && !l.lines {
		if failed != nil {
			return failed
		}
		begin, _ = text.Peek(readBufferBytes) // an error comes again with the first row
		header := findHeader(begin)
		if header.known == 0 && (header.named < 2 || !hasSuffix(r.source.Name, []string{".csv", ".tsv"})) {
			r.problem("", "is neither JSON, nor a table (CSV) with a header, nor templates of promptsource (YAML): %s", beginning(begin))
			return nil
		}
		table = newTable(text, header)
		table.warn = func(column, where, text string) { r.addFinding(finding{kind: column, where: where, text: text}) }
	}
	in := newSplitter(text, splitter{
		ctx: ctx, source: r.source.input(), problem: r.problem, limit: r.limit,
		layout: l, csv: table, complete: r.cursor.end,
	})
	err := r.values(in)
	if !l.lines || r.wholeFile || err != nil {
		r.cursor.end = lineOffset{}
	}
	if in.nullText != "" {
		r.out.note(in.nullText, "a cell of text is only a word such as NULL or NaN; it is read as empty if the table has used that word in another column, and else as text")
	}
	if in.nonFinite != "" {
		r.out.note(in.nonFinite, "NaN is read as null, and Infinity as a string, here and in the rest of the file")
	}
	return err
}

// beginning describes the first characters of a text.
func beginning(text []byte) string {
	rest := bytes.TrimLeft(text, jsonsyntax.Separators)
	at := jsonsyntax.TextPosition{}.After(text[:len(text)-len(rest)], '\n')
	return fmt.Sprintf("%v begins with %.20q", at, rest)
}

// rows are the formats of a unit that may read this file: all of them, or the one that was named.
func (r *reader) rows(u unit) []formatRow {
	if r.format == "" || r.format == FormatAuto {
		return rowsOf(u)
	}
	return slices.DeleteFunc(rowsOf(u), func(row formatRow) bool { return row.name != r.format })
}

func rowsOf(u unit) []formatRow {
	return slices.DeleteFunc(formatTable(), func(row formatRow) bool { return row.unit != u })
}

// values reads a file of JSON values: by a format of whole files when one claims its beginning, else item by item.
func (r *reader) values(in *splitter) error {
	first := &lookahead{in: in, problem: r.problem}
	begin, err := first.peek(r.limit)
	if err != nil {
		return err
	}
	if len(begin) > 0 {
		for _, row := range r.rows(unitFile) {
			if r.format == row.name || row.format.claims(head{values: begin}) == claimWhole {
				return r.read(row, &item{next: r.bounded(first.next), source: r.source.input()})
			}
		}
	}
	for {
		it, err := first.next()
		if errors.Is(err, io.EOF) {
			r.advance(in)
			return r.flush()
		}
		if err == nil {
			r.out.identities.top = it
			r.observe(it)
			err = r.value(it, 0)
		}
		if err != nil {
			return err
		}
		if r.parts == nil && r.open == nil {
			r.checkItem(it.where)
		}
	}
}

// advance moves the cursor to the end of the file, or to a request at its end whose answer may follow.
func (r *reader) advance(in *splitter) {
	r.cursor.end, r.cursor.cr, r.cursor.index, r.cursor.repeats = in.complete, in.layout.cr, r.out.index, r.out.identities.repeats
	if r.open != nil && r.source.cursor != nil {
		r.cursor.end, r.cursor.repeats = r.open.item.start, r.cursor.repeats.clone()
	}
}

// bounded ends a file when more of it was read than may be held, without a release between.
func (r *reader) bounded(next func() (*item, error)) func() (*item, error) {
	return func() (*item, error) {
		it, err := next()
		if err != nil {
			return nil, err
		}
		r.out.held += len(it.raw)
		if r.out.held > r.limit {
			r.problem(it.where, "the session is larger than %d bytes; nothing from here on is read", r.limit)
			return nil, io.EOF
		}
		r.observe(it)
		return it, nil
	}
}

// A lookahead shows the first values of a file before they are read. Problems with them are reported in file order.
type lookahead struct {
	in      *splitter
	problem func(where, format string, args ...any)
	queue   []func() *item // nil is a problem, which the call reports
}

// peek returns as many values as formats of whole files may look at, and not much more than fits the limit.
func (l *lookahead) peek(limit int) (begin []*item, err error) {
	l.in.problem = func(where, format string, args ...any) {
		l.queue = append(l.queue, func() *item { l.problem(where, format, args...); return nil })
	}
	defer func() { l.in.problem = l.problem }()
	for size := 0; len(begin) < headValues && size < limit/headValues; {
		it, err := l.in.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		begin, size = append(begin, it), size+len(it.raw)
		l.queue = append(l.queue, func() *item { return it })
	}
	return begin, nil
}

func (l *lookahead) next() (*item, error) {
	for len(l.queue) > 0 {
		it := l.queue[0]()
		l.queue = l.queue[1:]
		if it != nil {
			return it, nil
		}
	}
	return l.in.next()
}

func (r *reader) read(row formatRow, it *item) error {
	if it.raw == nil {
		r.wholeFile = true
		if r.resumed {
			return errReadWhole
		}
	}
	if r.reads != nil {
		r.reads(row.name)
	}
	_, isSpans := row.format.(interface{ readsSpans() })
	r.unchecked = r.unchecked || isSpans || it.text != nil
	if row.name == FormatMemories {
		row.format = memoryFormat{writer: &r.memories}
	}
	r.inventory.format = row.name
	r.inventory.items++
	r.out.begin(string(row.name), row.mapping, it)
	if skipped, err := r.skipMisread(row, it); skipped || err != nil {
		return err
	}
	if err := row.format.read(it, r.out); err != nil {
		return err
	}
	return r.out.end()
}
