package split

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/csv"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// maxTitleRows is how many rows may precede the header of a table.
const maxTitleRows = 20

// A TableHeader says how a CSV file is written and where its header is.
type TableHeader struct {
	comma   byte
	cr      bool // lines end with CR alone
	spaced  bool // a space follows the delimiter
	line    int
	Columns []string
	// Known counts the columns with a usual name, Named those with any name.
	Known, Named int
	// required is the number of fields that a row must have, which includes the last column that has a meaning.
	required int
}

// UsualColumns are column names by which a header is distinguished from the title rows above it. They are in lower case
// and without separators.
func UsualColumns() []string {
	return strings.Fields(`act title prompt id role content text message messages conversation conversations conversationid
		sessionid threadid chatid traceid timestamp createdat input inputs output outputs request response completion question
		answer instruction model user assistant speaker sender namespace memory fact expiresat expectedoutput query
		userinput spankind context.traceid context.spanid`)
}

// expectedColumns are the further usual columns of a dataset.
var expectedColumns = []string{"expected", "expectedoutput", "expectedanswer", "groundtruth", "jsoncolumns"}

// FindHeader finds the delimiter and the header in the beginning of a file: the row with the most usual or stated column names,
// and without any the first of the widest rows.
func FindHeader(begin []byte, stated *input.Columns) (best TableHeader) {
	end := bytes.IndexAny(begin, "\r\n")
	cr := end >= 0 && begin[end] == '\r' && !bytes.HasPrefix(bytes.TrimLeft(begin[end:], "\r"), []byte("\n"))
	for _, comma := range []byte(",;\t|") {
		in := &csv.Reader{In: bufio.NewReader(bytes.NewReader(begin)), Comma: comma, CR: cr, Spaced: true}
		for range maxTitleRows + 1 {
			record, line, err := in.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			h := TableHeader{comma: comma, cr: cr, line: line}
			h.spaced = in.Skipped > 0 && in.Skipped >= len(record)/2
			h.setColumns(record, stated)
			if h.better(best) {
				best = h
			}
		}
	}
	best.required = requiredFields(best.Columns, stated)
	return best
}

// setColumns takes a row as the names of the columns, and counts the distinct and the known ones.
func (h *TableHeader) setColumns(record []string, stated *input.Columns) {
	usual := slices.Concat(UsualColumns(), expectedColumns)
	withoutSeparators := strings.NewReplacer("_", "", " ", "", "-", "")
	seen := map[string]bool{"": true}
	for _, field := range record {
		name := columnName(field)
		h.Columns = append(h.Columns, name)
		plain := withoutSeparators.Replace(strings.ToLower(name))
		if seen[plain] {
			continue
		}
		seen[plain] = true
		h.Named++
		if slices.Contains(usual, plain) || stated.Has(plain) {
			h.Known++
		}
	}
}

func columnName(field string) string { return strings.Trim(strings.TrimSpace(field), textfile.BOM) }

// requiredFields counts the columns up to the last one that says what was written, by whom, where or when. A shorter row
// was cut off, or broken by a line end without quotes. If no such column is known, all that have a name are required.
func requiredFields(columns []string, stated *input.Columns) int {
	lastNamed, lastNeeded := 0, 0
	for i, name := range columns {
		if name != "" {
			lastNamed = i + 1
		}
		if stated.Has(name) || isNeeded(name) {
			lastNeeded = i + 1
		}
	}
	return cmp.Or(lastNeeded, lastNamed)
}

func isNeeded(column string) bool {
	namesConversation := conversation.IDIn(jsonvalue.Fields{column: jsonvalue.Quote("id")}) != ""
	namesUser := records.UserIn([]records.Pair{records.Entry(column, "id")}) != ""
	others := slices.Concat(conversation.RoleKeys, records.TimeKeys(), expectedColumns)
	return kindOfColumn(column).text || namesConversation || namesUser || InColumns(column, others)
}

func (h TableHeader) better(other TableHeader) bool {
	score := func(h TableHeader) int { return h.Known * min(h.Named, 2) } // a title may be a usual name: "Messages"
	switch a, b := score(h), score(other); {
	case a != b:
		return a > b
	case a == 0:
		return h.Named > other.Named
	}
	return len(h.Columns) > len(other.Columns)
}

// A Table reads the rows below a header.
type Table struct {
	TableHeader
	in *csv.Reader
	// Verbatim keeps every cell as text, even NULL or a Python literal.
	Verbatim bool
	// Warn receives the warnings about ambiguous cells.
	Warn func(column, where, text string)
	// Position names a line for people.
	Position func(line int) string
}

// NewTable returns the table of a text that begins with the header h.
func NewTable(text *bufio.Reader, h TableHeader) *Table {
	position := func(line int) string { return "line " + strconv.Itoa(line) }
	return &Table{TableHeader: h, Position: position, in: &csv.Reader{In: text, Comma: h.comma, CR: h.cr, Spaced: h.spaced}}
}

// Next returns the next row, with one field for each column, and io.EOF after the last. A row may omit optional last
// columns. Next reports the rows that it cannot read, and skips empty rows and repetitions of the header.
func (t *Table) Next(problem func(where, format string, args ...any)) (record []string, where string, err error) {
	blank := func(field string) bool { return strings.TrimSpace(field) == "" }
	filled := func(fields []string) bool {
		return slices.ContainsFunc(fields, func(f string) bool { return !blank(f) })
	}
	same := func(field, name string) bool { return columnName(field) == name }
	for {
		record, line, err := t.in.Next()
		where := t.Position(line)
		shared := min(len(record), len(t.Columns))
		var fault csv.Fault
		switch {
		case err != nil && !errors.As(err, &fault):
			return nil, "", err
		case line <= t.line: // a title row, or the header
		case err != nil:
			problem(where, "%v", fault)
		case !filled(record), slices.EqualFunc(record, t.Columns, same):
		case filled(record[shared:]) || len(record) < t.required:
			problem(where, "has %s, and the table %s", plural.Count(len(record), "field"),
				plural.Count(len(t.Columns), "column"))
		default:
			return append(record[:shared], make([]string, len(t.Columns)-shared)...), where, nil
		}
	}
}

// totalLabel matches the first value of a row that sums up a table.
var totalLabel = regexp.MustCompile(`(?i)^\s*(grand )?(totals?|sum)\s*:?\s*$`)

// A rowSplitter yields each row of a table as a JSON object of strings, without the empty cells. An empty answer is null.
type rowSplitter struct {
	*Splitter
	table *Table
	rows  int
	kinds []columnKind
	// nulls are the words that the table uses for a missing value.
	nulls map[string]bool
}

func (s *rowSplitter) next() (json.RawMessage, string, error) {
	record, where, err := s.table.Next(s.Problem)
	s.rows++
	if s.rows == 1 && errors.Is(err, io.EOF) && !s.Source.Growing {
		s.Problem(s.table.Position(s.table.line), "is the header of a table, and no readable row follows it")
	}
	if err != nil {
		return nil, "", err
	}
	s.Total = ""
	if s.rows > 1 && totalLabel.MatchString(cmp.Or(record...)) {
		s.Total = where
	}
	if !s.table.Verbatim {
		s.readCells(record, where)
	}
	row := make(map[string]any, len(record))
	for i, cell := range record {
		name := cmp.Or(s.table.Columns[i], fmt.Sprintf("column %d", i+1))
		if !utf8.ValidString(cell) || !utf8.ValidString(name) {
			return nil, "", fmt.Errorf("%s: %s", where, NotUTF8)
		}
		if _, taken := row[name]; taken {
			name = fmt.Sprintf("%s (column %d)", name, i+1)
		}
		if cell != "" {
			row[name] = cell
		} else if !s.table.Verbatim && s.kinds[i].nullable {
			row[name] = nil
		}
	}
	var raw bytes.Buffer
	encoder := json.NewEncoder(&raw)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(row)
	return bytes.TrimSpace(raw.Bytes()), where, err
}
