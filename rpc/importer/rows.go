package importer

// This file reads a source as a table: the rows of CSV, a workbook or Parquet, the elements of a JSON array, or JSON Lines.

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// MaskedCredential is the text that replaces a credential.
const MaskedCredential = message.MaskedCredential

// MaskedMetadata returns a JSON object as [ReadRows] masks it under "metadata".
func MaskedMetadata(object string) string {
	row := jsonvalue.Fields{"metadata": json.RawMessage(object)}
	new(records.Credentials).MaskMetadata(row)
	return string(row["metadata"])
}

// A Row is one record of a table.
type Row struct {
	// Where is its position in the file, such as "line 3".
	Where string
	// JSON is the row as an object. That of a JSON file keeps its bytes.
	JSON json.RawMessage
	// Values has each value under its column. Empty cells of CSV are left out. A column, or a member of "metadata",
	// whose name can only be that of a credential is masked here, but not in JSON.
	Values map[string]json.RawMessage
	// Header has the named columns of CSV or a sheet, sorted and spelled as in Values. The rows of a table share it.
	Header []string
	// FromCSV means that all values are strings, as in CSV and workbooks.
	FromCSV bool
	// FromParquet means that the values have the types of their columns. Nulls are left out.
	FromParquet bool
}

// RowOptions are the settings of [ReadRows].
type RowOptions struct {
	// Encoding is as in [Options].
	Encoding string
	// Columns are names that [Row.Values] has in place of other spellings: expected_output for "Expected Output".
	Columns []string
	// Meanings are as in [Options]. Each MEANING is one of Columns, and each NAME must occur.
	Meanings []string
	// Note, if set, receives remarks for the user, such as the sheets that were not read. A last row "Total" that visit
	// refuses is then a note, and not an error.
	Note func(text string)
}

func (o RowOptions) note(text string) {
	if o.Note != nil {
		o.Note(text)
	}
}

const totalNote = "the last row looks like a total, and is read like any other; remove it if it is one"

// ReadRows calls visit for each row of a source, in any form that [Import] reads tables in. It stops at the first row
// that it cannot read or that visit refuses, and the error names its position.
func ReadRows(ctx context.Context, s Source, o RowOptions, visit func(Row) error) (err error) {
	s.encoding, err = input.ParseEncoding(o.Encoding)
	if err != nil || s.Fault != nil {
		return cmp.Or(err, s.Fault)
	}
	targets := map[string]string{}
	for _, name := range o.Columns {
		targets[name] = name
	}
	s.columns, err = input.ParseColumns(o.Meanings, targets)
	if err != nil {
		return err
	}
	tables, err := s.asText(ctx, o.Columns, o.note)
	if err != nil {
		return err
	}
	var credentials records.Credentials
	check := func(row Row) error {
		credentials.MaskData(row.Values)
		credentials.MaskMetadata(row.Values)
		credentials.AddStored(row.Values, message.InContent)
		return visit(row)
	}
	for _, table := range tables {
		if err := readTable(ctx, table, o, check); err != nil {
			return err
		}
	}
	for _, text := range credentials.Notes() {
		o.note(text)
	}
	if unused := s.columns.Unused(); unused != nil {
		return fmt.Errorf("no row has a value under %q", unused[0])
	}
	return nil
}

func readTable(ctx context.Context, s Source, o RowOptions, visit func(Row) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	problem := func(where, format string, args ...any) {
		stop(fmt.Errorf("%s: %s", where, fmt.Sprintf(format, args...)))
	}
	last := &input.Item{}
	var refusal error // of the last row
	var header []string
	err := eachItem(ctx, s, problem, func(it *input.Item, table *split.Table) {
		fromCSV := table != nil
		if fromCSV && header == nil {
			header = o.header(table, s.columns)
		}
		if refusal == nil {
			last = it
			refusal = o.visitItem(it, Row{Header: header, FromCSV: fromCSV, FromParquet: s.converted && !fromCSV}, visit)
		}
		mayBeTotal := last == it && it.Total && o.Note != nil
		if refusal != nil && !mayBeTotal {
			stop(fmt.Errorf("%s: %w", last.Where, refusal))
		}
	})
	err = cmp.Or(context.Cause(ctx), err)
	switch {
	case errors.Is(err, errNoHeader) && len(o.Columns) > 0:
		return fmt.Errorf("%w: it needs a column such as %q; name yours with --column NAME=MEANING", err, o.Columns[0])
	case err != nil:
		return err
	case refusal != nil:
		o.note(last.Where + ": the last row looks like a total, and was left out")
	case last.Total:
		o.note(last.Where + ": " + totalNote)
	}
	return nil
}

func (o RowOptions) header(table *split.Table, stated *input.Columns) []string {
	names := jsonvalue.Fields{}
	for _, name := range table.Columns {
		if name != "" {
			names[stated.HeaderName(name)] = json.RawMessage(`""`)
		}
	}
	return slices.Sorted(maps.Keys(names.Renamed(o.Columns...)))
}

// visitItem completes a row from an item, and passes it to visit.
func (o RowOptions) visitItem(it *input.Item, row Row, visit func(Row) error) error {
	if it.Fields == nil {
		return jsonvalue.ErrNoObject
	}
	values := it.Fields.Renamed(o.Columns...)
	if row.FromParquet {
		maps.DeleteFunc(values, func(_ string, value json.RawMessage) bool { return string(value) == "null" })
	}
	if slices.Contains(o.Columns, ragasInput) && values.Filled(ragasInput) {
		decodeRagas(values, row.FromCSV)
	}
	row.Where = it.Where
	row.JSON = it.Raw
	row.Values = values
	return visit(row)
}

var errNoHeader = errors.New("line 1: is neither JSON nor a table (CSV) with a header")

func eachItem(ctx context.Context, s Source, problem func(where, format string, args ...any), visit func(*input.Item, *split.Table)) error {
	layout, err := input.Inspect(s.input())
	if err != nil || layout.Empty {
		return err
	}
	text, closer, err := s.input().Text(nil)
	if err != nil {
		return err
	}
	defer closer.Close()
	settings := split.Splitter{Ctx: ctx, Source: s.input(), Problem: problem, Limit: MaxConversationBytes, Layout: layout}
	if !layout.JSON && !layout.Lines {
		settings.CSV = openTable(text, s)
		if settings.CSV == nil {
			return errNoHeader
		}
		settings.CSV.Verbatim = true
	}
	in := split.New(text, settings)
	for {
		it, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		visit(it, settings.CSV)
	}
}

// openTable returns the table of a text, or nil if it has no header.
func openTable(text *bufio.Reader, s Source) *split.Table {
	begin, _ := text.Peek(input.ReadBufferBytes) // an error comes again with the first row
	header := split.FindHeader(begin, s.columns)
	if s.position != nil {
		table := split.NewTable(text, header)
		table.Position = s.position
		return table
	}
	if header.Known == 0 && (header.Named < 2 || !input.HasSuffix(s.Name, []string{".csv", ".tsv"})) {
		return nil
	}
	return split.NewTable(text, header)
}

// The bounds of the search for dates.
const (
	maxDateColumns = 1000
	maxDateDepth   = 8
)

// dateOrders maps each column to the order of day and month that its dates prove.
type dateOrders map[string]records.DateOrder

func (o dateOrders) add(column string, raw json.RawMessage, depth int) {
	raw = jsonvalue.Embedded(raw)
	switch {
	case depth > maxDateDepth:
	case raw[0] == '{':
		for key, value := range rawjson.Members(raw) {
			o.add(key, value, depth+1)
		}
	case raw[0] == '[':
		for _, element := range jsonvalue.Elements(raw) {
			o.add(column, element, depth+1)
		}
	case len(o) < maxDateColumns:
		text, _ := rawjson.String(raw)
		if order, ok := records.OrderOf(text); ok {
			o[jsonvalue.PlainKey(strings.TrimSpace(column))] |= order
		}
	}
}

// columnOrder returns the function that decides the order of day and month. Unless the order is stated, its first call
// reads the whole source, because the deciding date may be the last.
func columnOrder(ctx context.Context, s Source, stated records.DateOrder) func(string) records.DateOrder {
	if stated != 0 {
		return func(string) records.DateOrder { return stated }
	}
	scan := sync.OnceValue(func() dateOrders {
		orders := dateOrders{}
		ignore := func(string, string, ...any) {} // the import itself reports problems and errors
		_ = eachItem(ctx, s, ignore, func(it *input.Item, _ *split.Table) { orders.add("", it.Raw, 0) })
		for column, order := range maps.Clone(orders) {
			orders[jsonvalue.PlainKey(s.columns.Name(column))] |= order
		}
		return orders
	})
	return func(column string) records.DateOrder { return scan()[jsonvalue.PlainKey(column)] }
}
