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

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// maxNesting is how deep lists of items may be nested.
const maxNesting = 4

var errParquet = errors.New(`is a Parquet file; convert it first: duckdb -c "COPY (FROM 'in.parquet') TO 'out.jsonl'", or name the file itself`)

// A reader finds the format of a source, or of each item in it, and yields the records that the formats build.
type reader struct {
	source  Source
	format  Format
	problem func(where, format string, args ...any)
	// note, when set, receives what was omitted by design.
	note func(where, format string, args ...any)
	// noteFile, when set, receives the notes on the whole file that have a kind.
	noteFile func(kind Kind, reason string)
	progress func(int)
	// reads, when set, receives the format of each item.
	reads func(Format)
	// limit is how many bytes may be held in memory at a time; 0 means MaxConversationBytes.
	limit int
	// stored is nil without a server.
	stored *records.StoredGraph

	// cursor is where reading begins, and afterwards where it ended.
	cursor cursor
	// resumed is true if source is only the lines that were appended to a file.
	resumed bool
	// wholeFile is true if a format has read the file as one item.
	wholeFile bool
	// legacy is the part of the file that release 0.1.0 imported.
	legacy legacyImport
	// columns are those of the first row, if the source is a table.
	columns []string
	// misread is true if skipMisread left out an item.
	misread bool

	// warn, if set, receives the findings of the self-check: at the end of the file, or at once if strict.
	warn      func(where, reason string)
	strict    bool
	inventory *inventory
	findings  []finding
	// unchecked is set for files whose records do not come from the record builder, such as spans.
	unchecked bool
	// items counts the items that formats have read, and emptyItems those in which no prompt or answer has text.
	items, emptyItems int64
	memories          memoryWriter
	dates             fileDates

	out *records.Builder
	// clock is that of the import; nil takes times without a zone as UTC.
	clock     *records.Clock
	valueRows []formatRow
	open      *openRequest
	parts     heldParts
}

// each calls yield for every session that is read, in order, and stops at its first error.
func (r *reader) each(ctx context.Context, yield func(Graph) error) error {
	r.inventory = newInventory()
	r.memories.ctx = ctx
	defer r.reportFindings()
	whole := r.source // prepare may skip what was imported before
	l, err := r.prepare(func(g Graph) error {
		if !r.unchecked {
			r.inventory.addRecords(g)
		}
		return yield(g)
	})
	if err != nil || r.legacy.whole {
		return err
	}
	r.out.ColumnOrder = columnOrder(ctx, whole, r.out.Clock.Order)
	r.out.Warn = func(column, where, text string) { r.addFinding(finding{kind: column, where: where, text: text}) }
	if l.Empty {
		if !r.source.growing {
			r.problem("", "is empty")
		}
		return nil
	}
	text, closer, err := r.source.input().Text(r.progress)
	if err != nil {
		return err
	}
	err = r.file(ctx, text, l)
	if err == nil {
		err = r.out.Finish()
		r.checkItem("")
		r.noteMissingColumn()
		for _, text := range r.out.Credentials.Notes() {
			r.noteOfKind(KindCredentials, text)
		}
	}
	flushErr := r.memories.flush() // what was read before a fault of the file is stored
	return cmp.Or(err, flushErr, r.parts.close(), closer.Close())
}

func (r *reader) noteOfKind(kind Kind, reason string) {
	if r.noteFile != nil {
		r.noteFile(kind, reason)
	}
}

// prepare finds the layout of the source and the offset where reading begins.
func (r *reader) prepare(yield func(Graph) error) (l input.Layout, err error) {
	r.resumed = r.cursor.end.Bytes > 0
	if r.resumed {
		r.source = r.source.from(r.cursor.end.Bytes)
		l = input.Layout{Lines: true, JSON: true, CR: r.cursor.cr}
	} else {
		l, err = input.Inspect(r.source.input())
		if err != nil {
			return l, err
		}
	}
	r.limit = cmp.Or(r.limit, MaxConversationBytes)
	r.out = records.NewBuilder(r.source.input(), r.problem, func(b records.Batch) error { return yield(graphOf(b)) })
	r.out.Noted = r.note
	r.out.Clock = cmp.Or(r.clock, &records.Clock{})
	r.out.Index = r.cursor.index
	r.out.Identities.Stored = r.stored
	r.out.Identities.Repeats = r.cursor.repeats
	skipLegacy := r.stored == nil || r.resumed || r.cursor.noLegacy
	otherLayout := !l.JSON && !l.Lines || l.Export
	if skipLegacy || otherLayout {
		return l, nil
	}
	r.legacy, r.out.Digest, err = findLegacyImport(r.stored, r.source.input(), l)
	const advice = "; to import it anew, first delete the sessions whose %s is %s"
	switch {
	case r.legacy.whole:
		r.out.Note("", legacyNote+advice, records.SourceKey, r.legacy.source)
	case r.legacy.source != "":
		r.cursor.end = r.legacy.end
		r.out.Note("", "the part up to line %d "+legacyNote+advice, r.legacy.end.Lines, records.SourceKey, r.legacy.source)
	default:
		r.cursor.noLegacy = true
	}
	return l, err
}

func (r *reader) file(ctx context.Context, text *bufio.Reader, l input.Layout) error {
	if r.format == FormatOpenAILines {
		r.format = FormatOpenAI
		l.Lines = true
	}
	if _, err := io.CopyN(io.Discard, text, r.legacy.end.Bytes); err != nil {
		return err
	}
	begin, failed := text.Peek(input.HeadBytes)
	if errors.Is(failed, io.EOF) {
		failed = nil
	}
	if failed != nil && len(begin) == 0 {
		return failed
	}
	if isParquet(r.source.Name, begin) {
		return errParquet
	}
	for _, row := range append(r.rows(unitStream), r.rows(unitText)...) {
		mayClaim := !l.JSON || row.unit == unitStream
		if r.format == row.name || mayClaim && row.format.Claims(input.Head{Text: begin, Columns: r.source.columns}) == input.ClaimWhole {
			return r.read(row, &input.Item{Text: text, Source: r.source.input()})
		}
	}
	var table *split.Table
	if !l.JSON && !l.Lines {
		if failed != nil {
			return failed
		}
		table = openTable(text, r.source)
		if table == nil {
			begin, _ = text.Peek(input.HeadBytes)
			r.problem("", "is neither JSON, nor a table (CSV) with a header, nor templates of promptsource (YAML): %s", beginning(begin))
			if split.FindHeader(begin, nil).Named > 1 {
				r.noteOfKind(KindColumns, "if it is a table, it "+unknownColumns)
			}
			return nil
		}
		if err := split.CheckEncoding(r.source.input()); err != nil {
			return err
		}
		table.Warn = r.out.Warn
	}
	in := split.New(text, split.Splitter{
		Ctx: ctx, Source: r.source.input(), Problem: r.problem, Limit: r.limit,
		Layout: l, CSV: table, Complete: r.cursor.end,
	})
	err := r.values(in)
	if !l.Lines || r.wholeFile || err != nil {
		r.cursor.end = input.LineOffset{}
	}
	if in.Total != "" {
		r.out.Note(in.Total, totalNote)
	}
	if table != nil || r.source.converted {
		r.columns = in.FirstKeys
	}
	if in.NullText != "" {
		r.out.Note(in.NullText, "a cell of text is only a word such as NULL or NaN; it is read as empty if the table has used that word in another column, and else as text")
	}
	if in.NonFinite != "" {
		r.out.Note(in.NonFinite, "NaN is read as null, and Infinity as a string, here and in the rest of the file")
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
func (r *reader) values(in *split.Splitter) error {
	first := &lookahead{in: in, problem: r.problem}
	begin, err := first.peek(r.limit)
	if err != nil {
		return err
	}
	if len(begin) > 0 {
		for _, row := range r.rows(unitFile) {
			if r.format == row.name || row.format.Claims(input.Head{Values: begin}) == input.ClaimWhole {
				return r.read(row, &input.Item{Next: r.bounded(first.next), Source: r.source.input()})
			}
		}
	}
	for {
		it, err := first.next()
		if errors.Is(err, io.EOF) {
			r.advance(in)
			return r.flush()
		}
		if err != nil {
			return err
		}
		r.out.Identities.Top = it
		r.observe(it)
		if err := r.value(it, 0); err != nil {
			return err
		}
		if r.parts.lists == nil && r.open == nil {
			r.checkItem(it.Where)
		}
	}
}

// advance moves the cursor to the end of the file, or to a request at its end whose answer may follow.
func (r *reader) advance(in *split.Splitter) {
	r.cursor.end = in.Complete
	r.cursor.cr = in.Layout.CR
	r.cursor.index = r.out.Index
	r.cursor.repeats = r.out.Identities.Repeats
	if r.open != nil && r.source.cursor != nil {
		r.cursor.end = r.open.item.Start
		r.cursor.repeats = r.cursor.repeats.Clone()
	}
}

// bounded ends a file when more of it was read than may be held, without a release between.
func (r *reader) bounded(next func() (*input.Item, error)) func() (*input.Item, error) {
	return func() (*input.Item, error) {
		it, err := next()
		if err != nil {
			return nil, err
		}
		r.out.Held += len(it.Raw)
		if r.out.Held > r.limit {
			r.problem(it.Where, "the session is larger than %d bytes; nothing from here on is read", r.limit)
			return nil, io.EOF
		}
		r.observe(it)
		return it, nil
	}
}

// A lookahead shows the first values of a file before they are read. Problems with them are reported in file order.
type lookahead struct {
	in      *split.Splitter
	problem func(where, format string, args ...any)
	queue   []func() *input.Item // nil is a problem, which the call reports
}

// peek returns as many values as formats of whole files may look at, and not much more than fits the limit.
func (l *lookahead) peek(limit int) (begin []*input.Item, err error) {
	l.in.Problem = func(where, format string, args ...any) {
		l.queue = append(l.queue, func() *input.Item { l.problem(where, format, args...); return nil })
	}
	defer func() { l.in.Problem = l.problem }()
	for size := 0; len(begin) < input.HeadValues && size < limit/input.HeadValues; {
		it, err := l.in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		begin = append(begin, it)
		size += len(it.Raw)
		l.queue = append(l.queue, func() *input.Item { return it })
	}
	return begin, nil
}

func (l *lookahead) next() (*input.Item, error) {
	for len(l.queue) > 0 {
		it := l.queue[0]()
		l.queue = l.queue[1:]
		if it != nil {
			return it, nil
		}
	}
	return l.in.Next()
}

func (r *reader) read(row formatRow, it *input.Item) error {
	if it.Raw == nil {
		r.wholeFile = true
		if r.resumed {
			return errReadWhole
		}
	}
	if r.reads != nil {
		r.reads(row.name)
	}
	_, isSpans := row.format.(interface{ ReadsSpans() })
	r.unchecked = r.unchecked || isSpans || it.Text != nil
	if row.name == FormatMemories {
		row.format = memoryFormat{writer: &r.memories, dates: &r.dates}
	}
	r.inventory.format = row.name
	r.inventory.items++
	r.items++
	r.out.Begin(string(row.name), row.mapping, it)
	if skipped, err := r.skipMisread(row, it); skipped || err != nil {
		return err
	}
	if err := row.format.Read(it, r.out); err != nil {
		return err
	}
	return r.out.End()
}
