package binarytable

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"
)

const (
	maxSheets  = 1000
	maxFormats = 1000
	// bytesPerCell is the overhead of a row or a cell that counts towards MaxBytes, in addition to its text.
	bytesPerCell = 16
	// uncalculated marks a formula without a result. It is a noncharacter of Unicode, which is reserved for internal use.
	uncalculated = "\uFDD0"
)

// A Sheet is a worksheet that has cells.
type Sheet struct {
	Name   string
	Hidden bool
	CSV    []byte
	// RowLines has the line of CSV on which each row begins.
	RowLines []int
	// Uncalculated names the first cell with a formula whose result was not saved. Such cells are empty.
	Uncalculated string
}

// A workbook is an open file, with the bytes that its sheets may still take.
type workbook struct {
	*excelize.File
	remaining int
}

// Sheets reads an .xlsx file. It takes the saved results of formulas, and evaluates none.
func Sheets(ctx context.Context, content []byte) (sheets []Sheet, err error) {
	defer explain("an .xlsx workbook", &err)
	if err := checkArchive(content); err != nil {
		return nil, err
	}
	// With equal limits, the library writes no temporary file.
	file, err := excelize.OpenReader(bytes.NewReader(content), excelize.Options{UnzipSizeLimit: MaxBytes, UnzipXMLSizeLimit: MaxBytes})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	names := file.GetSheetList()
	if len(names) == 0 || len(names) > maxSheets {
		return nil, errors.New("it needs 1 to 1,000 sheets; save it as CSV")
	}
	w := &workbook{File: file, remaining: MaxBytes}
	if err := w.normalizeFormats(); err != nil {
		return nil, err
	}
	w.markUncalculated()
	for _, name := range names {
		sheet, err := w.sheet(ctx, name)
		if err != nil {
			return nil, err
		}
		if sheet.CSV != nil {
			sheets = append(sheets, sheet)
		}
	}
	return sheets, nil
}

// checkArchive verifies the sizes and the checksums. The library would silently end a damaged sheet early.
func checkArchive(content []byte) error {
	archive, err := zip.NewReader(bytes.NewReader(content), int64(len(content)))
	if err != nil {
		return err
	}
	remaining := uint64(MaxBytes)
	for _, entry := range archive.File {
		if entry.UncompressedSize64 > remaining {
			return ErrTooLarge
		}
		remaining -= entry.UncompressedSize64
	}
	if !slices.ContainsFunc(archive.File, func(f *zip.File) bool { return strings.HasPrefix(f.Name, "xl") }) {
		return errors.New("it is another kind of document or archive; save it as CSV")
	}
	for _, entry := range archive.File {
		in, err := entry.Open()
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, in) // #nosec G110 -- archive/zip fails past the declared size, which is checked above
		if err := errors.Join(err, in.Close()); err != nil {
			return err
		}
	}
	return nil
}

// formatLiteral matches the parts of a number format that are not placeholders: text, a color or a locale.
var formatLiteral = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^]hms][^]]*\]|\[magenta\]|general`)

// plainFormat returns the number format to read a cell with, or "" for its exact value. Dates become ISO 8601. Times of day,
// percentages and leading zeros stay as they are shown.
func plainFormat(code string) string {
	const maxFormatBytes = 255 // Excel's limit
	if len(code) > maxFormatBytes {
		return ""
	}
	placeholders := formatLiteral.ReplaceAllString(strings.ToLower(code), "")
	isDate := strings.ContainsAny(placeholders, "yd")
	hasTime := strings.ContainsAny(placeholders, "hs")
	switch {
	case isDate && hasTime:
		return "yyyy-mm-dd hh:mm:ss"
	case isDate:
		return "yyyy-mm-dd"
	case hasTime, strings.ContainsAny(placeholders, "%m"), strings.HasPrefix(placeholders, "00"):
		return code
	}
	return ""
}

// builtInFormat returns an equivalent of a built-in format of ECMA-376, 18.8.30, or "" for a plain number.
func builtInFormat(id int) string {
	switch id {
	case 9:
		return "0%"
	case 10:
		return "0.00%"
	case 14, 15, 16, 17, 27, 28, 29, 30, 31, 36, 50, 51, 54, 57, 58:
		return "yyyy-mm-dd"
	case 18, 20, 32:
		return "hh:mm"
	case 19, 21, 33, 45, 47:
		return "hh:mm:ss"
	case 22:
		return "yyyy-mm-dd hh:mm"
	case 46:
		return "[h]:mm:ss"
	}
	return ""
}

// normalizeFormats gives each style its plain format. The library's streaming reader does not report the style of a cell.
func (w *workbook) normalizeFormats() error {
	const (
		noFormat      = -1
		firstCustomID = 164
	)
	if w.Styles == nil || w.Styles.CellXfs == nil {
		return nil
	}
	custom := map[int]string{}
	if w.Styles.NumFmts != nil {
		for _, format := range w.Styles.NumFmts.NumFmt {
			custom[format.NumFmtID] = format.FormatCode
		}
	}
	if len(custom) > maxFormats {
		return errors.New("it has more than 1,000 number formats; save it as CSV")
	}
	ids := map[string]int{"": noFormat}
	var formats strings.Builder
	for i, style := range w.Styles.CellXfs.Xf {
		id := *cmp.Or(style.NumFmtID, new(0))
		code := plainFormat(cmp.Or(custom[id], builtInFormat(id)))
		if ids[code] == 0 {
			ids[code] = firstCustomID + len(ids)
			fmt.Fprintf(&formats, `<numFmt numFmtId="%d" formatCode="%s"/>`, ids[code], html.EscapeString(code))
		}
		w.Styles.CellXfs.Xf[i].NumFmtID = new(ids[code])
	}
	w.Styles.NumFmts = nil
	return xml.Unmarshal([]byte("<numFmts>"+formats.String()+"</numFmts>"), &w.Styles.NumFmts) // its type is not exported
}

// markUncalculated gives a value to the formulas that a program wrote without calculating them. A formula whose result is
// the empty text has the attribute t.
func (w *workbook) markUncalculated() {
	missing := `<v ?/>|<v></v>|`
	if settings := w.WorkBook.CalcPr; settings != nil && *cmp.Or(settings.FullCalcOnLoad, new(false)) {
		missing += `|<v>0</v>` // XlsxWriter's placeholder
	}
	formula := regexp.MustCompile(`(<c(?: [rs]="\w+")*>)<f[^<]*</f>(?:` + missing + `)</c>`)
	for name, part := range w.Pkg.Range {
		if text, ok := part.([]byte); ok && bytes.Contains(text, []byte("</f>")) {
			w.Pkg.Store(name, formula.ReplaceAll(text, []byte("${1}<v>"+uncalculated+"</v></c>")))
		}
	}
}

func (w *workbook) sheet(ctx context.Context, name string) (Sheet, error) {
	visible, err := w.GetSheetVisible(name)
	if err != nil {
		return Sheet{}, err
	}
	rows, width, err := w.cells(ctx, name)
	if err != nil || width == 0 {
		return Sheet{}, err
	}
	s := Sheet{Name: name, Hidden: !visible}
	line := 1
	for y, row := range rows {
		s.RowLines = append(s.RowLines, line)
		line++
		fields := make([]string, width)
		for x, cell := range row {
			if cell == uncalculated {
				reference, _ := excelize.CoordinatesToCellName(x+1, y+1) // it was read there
				s.Uncalculated = cmp.Or(s.Uncalculated, reference)
				continue
			}
			fields[x] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
			line += strings.Count(cell, "\n")
		}
		s.CSV = append(s.CSV, strings.Join(fields, ",")+"\n"...)
	}
	return s, nil
}

// cells returns the rows of a sheet up to the last that has a value, and the length of the longest.
func (w *workbook) cells(ctx context.Context, name string) (rows [][]string, width int, err error) {
	in, err := w.Rows(name)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, in.Error(), in.Close()) }()
	height := 0
	for in.Next() {
		row, err := in.Columns()
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, 0, err
		}
		rows = append(rows, row)
		width = max(width, len(row))
		w.remaining -= bytesPerCell
		for _, cell := range row {
			height = len(rows)
			w.remaining -= len(cell) + bytesPerCell
		}
		if w.remaining < width*height {
			return nil, 0, ErrTooLarge
		}
	}
	w.remaining -= width * height // the delimiters
	return rows[:height], width, nil
}
