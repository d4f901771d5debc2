// Package tablefile writes rows of typed columns as Parquet, CSV or JSON Lines, in bounded memory. It also writes texts
// as an Excel workbook. It does not know what the rows mean.
package tablefile

import (
	"bufio"
	"encoding/csv"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// A Type is that of a column's values.
type Type int

// The values of these types are string, int64, float64, bool and time.Time. Any value may be nil.
const (
	String Type = iota
	Integer
	Float
	Boolean
	Time
)

// A Column describes one value of each row.
type Column struct {
	Name string
	Type Type
}

// A Writer writes one table. Close completes it, and leaves the underlying writer open.
type Writer interface {
	Write(row []any) error
	Close() error
}

// A Format begins a table.
type Format func(w io.Writer, columns []Column) Writer

// FormatOf returns the format that the ending of a file name stands for. The caller compresses a file that ends in .gz.
func FormatOf(name string) (Format, error) {
	plain, isCompressed := strings.CutSuffix(name, ".gz")
	switch ending := strings.ToLower(filepath.Ext(plain)); {
	case ending == ".parquet" && !isCompressed:
		return newParquet, nil
	case ending == ".csv":
		return newCSV, nil
	case ending == ".jsonl", ending == ".ndjson", name == "", name == "-":
		return newLines, nil
	}
	return nil, fmt.Errorf("%q must end in .parquet, .csv, .jsonl, .csv.gz or .jsonl.gz", name)
}

// text formats a value. Times have a fixed width and floats a point, so that a reader infers one type for a column.
func text(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case time.Time:
		return v.UTC().Format("2006-01-02T15:04:05.000000Z")
	case float64:
		number := strconv.FormatFloat(v, 'f', -1, 64)
		if !strings.Contains(number, ".") {
			number += ".0"
		}
		return number
	}
	return fmt.Sprint(value)
}

type csvWriter struct{ out *csv.Writer }

func newCSV(w io.Writer, columns []Column) Writer {
	var header []string
	for _, c := range columns {
		header = append(header, c.Name)
	}
	out := csv.NewWriter(w)
	_ = out.Write(header) // Close reports the error
	return csvWriter{out}
}

func (w csvWriter) Write(row []any) error {
	cells := make([]string, len(row))
	for i, value := range row {
		cells[i] = render.EscapeFormula(text(value))
	}
	return w.out.Write(cells)
}

func (w csvWriter) Close() error {
	w.out.Flush()
	return w.out.Error()
}

type lineWriter struct {
	out     *bufio.Writer
	columns []Column
}

func newLines(w io.Writer, columns []Column) Writer { return lineWriter{bufio.NewWriter(w), columns} }

func (w lineWriter) Write(row []any) error {
	members := make([]string, len(row))
	for i, c := range w.columns {
		value := text(row[i])
		if row[i] == nil {
			value = "null"
		} else if c.Type == String || c.Type == Time {
			value = render.CompactJSON(value)
		}
		members[i] = strconv.Quote(c.Name) + ":" + value
	}
	_, err := fmt.Fprintf(w.out, "{%s}\n", strings.Join(members, ","))
	return err
}

func (w lineWriter) Close() error { return w.out.Flush() }
