package importer

// This file turns a workbook or a Parquet file into sources of text.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/binarytable"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// The first bytes of an .xlsx file, and of an .xls file or an encrypted workbook.
const (
	zipMagic      = "PK\x03\x04"
	compoundMagic = "\xd0\xcf\x11\xe0"
)

func isParquet(name string, begin []byte) bool {
	hasName := input.HasSuffix(name, []string{".parquet"})
	return bytes.HasPrefix(begin, []byte("PAR1\x15")) || hasName && bytes.HasPrefix(begin, []byte("PAR1"))
}

// asText returns the tables of a workbook or a Parquet file, and any other source unchanged. wanted has the column names by
// which sheets are chosen.
func (s Source) asText(ctx context.Context, wanted []string, note func(string)) ([]Source, error) {
	content, err := s.binaryContent()
	switch {
	case err != nil:
		return nil, err
	case content == nil:
		return []Source{s}, nil
	case len(content) > binarytable.MaxBytes:
		return nil, binarytable.ErrTooLarge
	case isParquet(s.Name, content):
		lines, err := binarytable.ParquetLines(ctx, content)
		if err == nil && len(lines) == 0 {
			err = errors.New("has no rows")
		}
		return []Source{s.withText(lines)}, err
	}
	sheets, err := binarytable.Sheets(ctx, content)
	if err != nil {
		return nil, err
	}
	return s.chooseSheets(sheets, wanted, note)
}

// binaryContent returns nil unless the source is a workbook or a Parquet file that the user named.
func (s Source) binaryContent() (content []byte, err error) {
	if s.listed {
		return nil, nil
	}
	file, err := s.Open()
	if err != nil {
		return nil, fmt.Errorf("read: %w", err)
	}
	defer func() { _ = file.Close() }() // only read
	in := bufio.NewReader(file)
	begin, _ := in.Peek(8) // an error comes again with the first read
	switch {
	case bytes.HasPrefix(begin, []byte(compoundMagic)):
		return nil, errors.New("is an .xls file or an encrypted document; save it as .xlsx without a password, or as CSV")
	case bytes.HasPrefix(begin, []byte(zipMagic)), isParquet(s.Name, begin):
		return io.ReadAll(io.LimitReader(in, binarytable.MaxBytes+1))
	}
	return nil, nil
}

func (s Source) withText(text []byte) Source {
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil }
	return Source{Name: s.Name, Open: open, columns: s.columns, interrupted: s.interrupted, converted: true}
}

// chooseSheets returns the first visible sheet with the most wanted columns, and the others that have the same ones.
func (s Source) chooseSheets(sheets []binarytable.Sheet, wanted []string, note func(string)) (chosen []Source, err error) {
	known := make([][]string, len(sheets))
	best := -1
	for i, sheet := range sheets {
		for _, name := range split.FindHeader(sheet.CSV[:min(len(sheet.CSV), input.ReadBufferBytes)], s.columns).Columns {
			if split.InColumns(name, wanted) || s.columns.Has(name) {
				known[i] = append(known[i], jsonvalue.PlainKey(name))
			}
		}
		slices.Sort(known[i])
		if !sheet.Hidden && (best < 0 || len(known[i]) > len(known[best])) {
			best = i
		}
	}
	if best < 0 {
		return nil, errors.New("has no visible sheet with cells")
	}
	for i, sheet := range sheets {
		switch {
		case sheet.Hidden:
			note(fmt.Sprintf("sheet %.40q is hidden, and was not read", sheet.Name))
		case !slices.Equal(known[i], known[best]):
			note(fmt.Sprintf("sheet %.40q has other columns than %.40q, and was not read; save it as a file of its own to read it",
				sheet.Name, sheets[best].Name))
		default:
			if sheet.Uncalculated != "" {
				note(fmt.Sprintf("sheet %.40q: formulas without a saved result, such as %s, are read as empty; "+
					"recalculate and save the file in a spreadsheet program", sheet.Name, sheet.Uncalculated))
			}
			table := s.withText(sheet.CSV)
			table.position = func(line int) string {
				row, _ := slices.BinarySearch(sheet.RowLines, line)
				return fmt.Sprintf("sheet %.40q, row %d", sheet.Name, row+1)
			}
			chosen = append(chosen, table)
		}
	}
	return chosen, nil
}
